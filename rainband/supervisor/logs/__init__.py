"""Copies and searches the logs of workers."""
