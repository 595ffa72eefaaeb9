"""IP addresses, URLs and paths as keys."""

from collections import Counter
from ipaddress import ip_address, ip_interface, ip_network
from pathlib import Path, PurePosixPath, PureWindowsPath

import pytest
from pydantic import AnyUrl, HttpUrl

from rainband import ValueRefused, drive_topology
from rainband.groupings.hashing import canonical
from rainband.sinks import PrintSink
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder

DISTINCT = [
    "0.0.0.1",
    ip_address("0.0.0.1"),
    ip_address("::1"),
    ip_interface("0.0.0.1/32"),
    ip_interface("0.0.0.1/8"),
    ip_network("0.0.0.1/32"),
    ip_network("::1/128"),
    PurePosixPath("logs"),
    PurePosixPath("Logs"),
    PureWindowsPath("logs"),
    AnyUrl("https://example.com/"),
    HttpUrl("https://example.com/"),
    HttpUrl("https://example.com/a"),
]


def test_only_equal_keys_have_the_same_bytes():
    assert len(set(map(canonical, DISTINCT))) == len(DISTINCT)
    assert canonical(Path("logs/./a/")) == canonical(PurePosixPath("logs/a"))
    assert canonical(PureWindowsPath("C:/Logs")) == canonical(PureWindowsPath("c:\\logs"))
    assert canonical(HttpUrl("https://EXAMPLE.com:443")) == canonical(HttpUrl("https://example.com/"))


def test_the_bytes_never_change_because_state_on_disk_is_found_by_them():
    assert canonical(ip_address("::ffff:1.2.3.4")) == b"xip6 281470698652420/"
    assert canonical(ip_network("10.0.0.0/8")) == b"xnet ip4 167772160//8"
    assert canonical(Path("/logs")) == b"xpath /logs"
    assert canonical(HttpUrl("https://example.com")) == b"xurl HttpUrl https://example.com/"


def test_an_address_with_a_scope_is_refused():
    with pytest.raises(ValueRefused, match=r"fe80::1%eth0 cannot be a grouping key.*str\(address\)"):
        canonical(ip_address("fe80::1%eth0"))


@pytest.mark.slow
@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 1}])
def test_their_state_survives_a_crash_and_a_rescaling(config):
    builder = StreamBuilder("visits", {"topology.workers": 2, **config})
    visits = builder.source(IterableSpout([], outputs=["number"]), name="visits")
    counts = visits.key_by(lambda visit: DISTINCT[visit["number"]]).count(name="count", parallelism=2)
    counts.map(lambda pair: {"count": pair[1]}).write(PrintSink())
    rows = [[number] for number in range(len(DISTINCT))]
    with drive_topology(builder.create_topology()) as job:
        job.send("visits", *rows)
        job.kill_worker("count")
        job.rebalance(parallelism={"count": 3})
        job.send("visits", *rows)
        assert Counter(row["count"] for row in job.written()) == {1: len(rows), 2: len(rows)}
