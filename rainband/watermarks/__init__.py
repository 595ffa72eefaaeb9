"""watermarks: computes how far event time has come in each spout and bolt."""
