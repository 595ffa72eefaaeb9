"""One job on Quix Streams, without changelog and with a commit each second. Arguments: JOB FOLDER SECONDS SERVERS"""

import pickle
import sys
from itertools import count
from pathlib import Path
from typing import Any

from jobs import ROLLING, STATES, Meter
from quixstreams import Application, State
from quixstreams.dataframe.windows import Collect, Count, Mean, Sum
from quixstreams.state.rocksdb import RocksDBOptions

job, folder, seconds, servers = sys.argv[1:]
meter, numbers = Meter(folder, float(seconds)), count()


def keep(row: dict[str, Any], state: State) -> None:
    kept = state.get("kept") or make()
    change(kept, row["value"])
    state.set("kept", kept)


needs_pickle = job in STATES and job != "list"  # state is JSON by default
app = Application(
    servers,
    consumer_group=Path(folder).name,
    auto_offset_reset="earliest",
    commit_interval=1.0,
    use_changelog_topics=False,
    rocksdb_options=RocksDBOptions(dumps=pickle.dumps, loads=pickle.loads) if needs_pickle else None,
    on_message_processed=lambda *_: meter.note(next(numbers)),
)
rows = app.dataframe(app.topic("rows"))
if job in STATES:
    make, change = STATES[job]
    rows.update(keep, stateful=True)
elif job == "tumbling":
    rows.tumbling_window(60_000, grace_ms=1000).agg(value=Sum("value")).final()
elif job == "sliding":
    rows.hopping_window(3_600_000, 10_000, grace_ms=1000).agg(value=Sum("value")).final()
elif job == "sliding-rows":
    rows.hopping_window(600_000, 10_000, grace_ms=1000).agg(value=Collect()).final()
elif job in ROLLING:
    rows.sliding_window(round(1000 * ROLLING[job].range_s), grace_ms=1000).agg(n=Count(), sum=Sum("value")).current()
elif job.startswith("last-"):
    rows.sliding_count_window(100).agg(value=Collect() if job == "last-rows" else Mean("value")).final()
else:
    rows.update(lambda row, state: state.set("count", state.get("count", 0) + 1), stateful=True)
app.run()
