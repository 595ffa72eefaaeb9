"""Carries messages between workers, each once and in order."""
