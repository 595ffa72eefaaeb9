"""Modules for multilang children whose project lacks them. This folder is last on their search path."""
