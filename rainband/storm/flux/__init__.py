"""Topologies in YAML, as Flux has them: `document.py` reads the files, and `objects.py` makes what they name."""
