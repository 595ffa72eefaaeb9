"""What ordinary Python costs: everyday ways to write state, windows, keys and rows, in rainband and its peers."""
