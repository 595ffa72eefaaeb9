"""What follows if new code reads stored values differently."""
