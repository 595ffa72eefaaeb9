"""Brings a topology's code and requirements to this host, and checks that they load."""
