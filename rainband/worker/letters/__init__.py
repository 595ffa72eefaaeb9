"""Rows that were given up: dead letters and late rows, both called letters here."""
