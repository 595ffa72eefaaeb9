"""Compares two plans: which component takes over which state, and what a deploy must refuse. Pure."""
