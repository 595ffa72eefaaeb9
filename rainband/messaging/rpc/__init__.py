"""Requests to Nimbus and to supervisors, and their answers."""
