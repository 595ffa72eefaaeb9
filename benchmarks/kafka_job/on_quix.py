"""The job on Quix Streams at its cheapest: at least once, no changelog, and no repartition, as messages have keys."""

import sys

from quixstreams import Application
from quixstreams.dataframe.windows import Sum

servers, source, results = sys.argv[1:]
app = Application(servers, consumer_group=results, auto_offset_reset="earliest", use_changelog_topics=False)
orders = app.dataframe(app.topic(source, key_deserializer="str"))
sums = orders.tumbling_window(60_000, grace_ms=5000).agg(cents=Sum("cents")).final()
rows = sums.apply(
    lambda row, key, *_: {"item": key, "minute": row["start"] / 1000, "cents": row["cents"]}, metadata=True
)
rows.to_topic(app.topic(results, key_serializer="str"))
app.run()
