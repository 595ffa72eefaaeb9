"""The Python function of function.sql."""


def capitalize(text: str) -> str:
    return text.upper()
