"""One job with most kinds of step, its input, and the results that plain Python computes from that."""
