"""Live feeds: servers that send messages over one long connection.

`reader.py` has what all feeds share: it notices silence, and says what is wrong until the feed works again. `lines.py`
and `event_stream.py` cut bytes into messages.
"""

from rainband.connectors.common_options import TOKEN
from rainband.connectors.description import Connector, Option

SOCKET = Connector(
    title="Socket",
    description="Reads the lines that a TCP server sends.",
    spout="rainband.sources:SocketSpout",
    source_options={"host": Option("Host"), "port": Option("Port"), "format": Option("Format")},
)
SSE = Connector(
    title="Server-sent events",
    description="Reads the event stream of a web server.",
    spout="rainband.sources:SseSpout",
    source_options={"url": Option("Address", "Such as `https://host/events`."), "secret": TOKEN},
)
WEBSOCKET = Connector(
    title="WebSocket",
    description="Reads messages from a WebSocket server.",
    spout="rainband.sources:WebSocketSpout",
    source_options={
        "url": Option("Address", "Such as `wss://host/feed`."),
        "send": Option("First message", "It is sent on each new connection, for example to subscribe."),
        "secret": TOKEN,
    },
)
