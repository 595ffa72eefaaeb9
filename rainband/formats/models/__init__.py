"""Passes rows through the model in `of=`. `rebuilding/` makes its instances again in a later step."""
