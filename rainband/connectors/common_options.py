"""The options that several connectors describe in the same words."""

from rainband.connectors.description import Option

SECRET = Option("Or a secret with the address", "For an address with a password: a file in the folder of `--secrets`.")
TOKEN = Option(
    "Secret", "The name of a secret with a bearer token. Without an address above, it must contain the address."
)
READ_TABLE = Option("Table", "Its columns, their types and its key are taken from the database.")
WRITTEN_TABLE = Option("Table", "It is created if it is missing.")
MESSAGES = Option("Format", "Each message is a JSON object, unless you choose another format.")
