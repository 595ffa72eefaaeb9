"""Turns subqueries into joins."""
