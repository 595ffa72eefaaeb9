"""What the source and the sink of one system share: its address, and how to connect to it.

Sources and sinks both use this package, so that neither imports the other.
"""
