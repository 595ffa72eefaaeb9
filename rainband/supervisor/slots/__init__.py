"""One slot: its state machine and its port, and the spares that wait for one."""
