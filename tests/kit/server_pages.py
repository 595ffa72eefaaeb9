"""Follows a page of docs/connectors that needs a server, with a server of the test's own."""

from kit.pages import DOCS, Reader, blocks_of


def text_of(name):
    """A page outside docs/connectors is named like "../recipes/backfill"."""
    return (DOCS / "connectors" / f"{name}.md").read_text()


def statement_of(name, language):
    """What the page asks its reader to run on the server first."""
    (statement,) = [block.text for block in blocks_of(text_of(name)) if block.language == language]
    return statement


def follow(name, folder, shown_address, address, environment=None):
    text = text_of(name)
    assert shown_address in text
    reader = Reader(folder)
    reader.environment |= environment or {}
    reader.follow(text.replace(shown_address, address))
