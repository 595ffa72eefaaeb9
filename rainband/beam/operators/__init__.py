"""The operators that run the stages of a pipeline."""
