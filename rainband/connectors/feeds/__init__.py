"""Live feeds: servers that send messages over one long connection.

`reader.py` has what all feeds share: it notices silence, and says what is wrong until the feed works again. `lines.py`
and `event_stream.py` cut bytes into messages.
"""
