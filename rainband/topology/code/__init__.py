"""Users' code as data: its pickles, its files and its bytecode."""
