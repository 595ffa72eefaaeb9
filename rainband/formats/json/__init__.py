"""What only JSON needs. `decoding.py` parses it, and `arrow_json/` has the code in C."""
