"""Creates ZeroMQ's sockets, finds their addresses, and decides who may connect."""
