"""The bolts and operators that run steps."""
