"""Infers the columns of a file, and refuses the guesses that would mislead."""
