"""What this host offers, and how its cores, GPUs and memory are shared."""
