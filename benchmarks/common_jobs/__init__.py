"""Small jobs of the kinds that users write, each beside a plain loop or DuckDB.

`catalogue` lists them, `programs/` has their code, `inputs` and `outputs` handle their data, and `measure` runs them.
"""
