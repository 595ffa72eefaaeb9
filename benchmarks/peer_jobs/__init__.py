"""Fifteen small jobs from file to file, as rainband's streams, on bytewax, on Pathway, and as plain loops.

Seven of them also run as rainband's SQL.

`measure` runs them, and `inputs` writes their files. `programs/` has the code of each engine.
"""
