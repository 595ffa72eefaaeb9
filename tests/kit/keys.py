"""A key for tests that open sockets themselves, without a cluster."""

from rainband.messaging.keys import Keys

LOCAL_KEYS = Keys.generate(is_local=True)
