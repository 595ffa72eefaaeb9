"""The Beam runner: its CPU beside Beam's FnApiRunner, its rate on two workers, and its memory with a budget."""
