"""Every front end shows the known counts of a job, through a kill and a deploy."""

import json
import re
import urllib.request
from dataclasses import dataclass
from pathlib import Path

import pytest

from kit.browser import Browser, chromium
from kit.own_network import own_network
from kit.placed import project_module
from rainband import LocalCluster
from rainband.cli.main import run
from rainband.cli.text.monitor_text import ALL_VERSIONS
from rainband.cli.text.top_screen import TopScreen
from rainband.client.monitoring.notebook import summary_of
from rainband.core.config.settings import Config
from rainband.ui.server import PageServer

pytestmark = pytest.mark.usefixtures("reachable_local_clusters")

known_counts = project_module("known_counts")
# The rows of one batch
ON_TIME, LATE, FILTERED, RAISING, UNREADABLE = 90, 4, 10, 3, 2
PASSED = ON_TIME + LATE
READ = PASSED + FILTERED + RAISING
OPEN_WINDOWS = 15  # three shops in five windows. The next batch closes them
ROW_OF_PAID = """[...document.querySelectorAll('tr')].filter((row) => row.cells[0].innerText === 'paid')
  .map((row) => [...row.cells].map((cell) => cell.innerText)).find((cells) => cells.length === 14)"""


@dataclass
class Known:
    """The counts after some batches, of which the running version has read the last."""

    batches: int
    batches_of_version: int

    @property
    def figures(self):
        return {
            "read": READ * self.batches_of_version,
            "received": READ * self.batches_of_version,
            "passed": PASSED * self.batches_of_version,
            "stored": PASSED * self.batches_of_version,
            "dead_letters": (RAISING + UNREADABLE) * self.batches,
            "raising": RAISING * self.batches,
            "late": LATE * self.batches,
            "windows": OPEN_WINDOWS,
        }

    @property
    def is_deployed(self):
        return self.batches > self.batches_of_version


def figures_of(document):
    """Return the figures in the JSON form of `Statistics`."""
    components = document["components"]
    assert components["orders"]["emitted"] == document["emitted"]
    return {
        "read": document["emitted"],
        "received": components["paid"]["executed"],
        "passed": components["paid"]["emitted"],
        "stored": components["store"]["executed"],
        "dead_letters": document["dead_letters"],
        "raising": components["paid"]["dead_letters"],
        "late": document["late"],
        "windows": components["sales"]["state"]["windows"],
    }


def feed_batch(running, path, known):
    """Append a batch, and wait until a checkpoint has all its effects, so that a kill repeats nothing."""
    start = 1000 * known.batches
    lines = [f"shop-{number % 3},5,{start + number % 50}\n" for number in range(ON_TIME)]
    lines += [f"shop-0,0,{start}\n"] * FILTERED + [f"shop-0,-5,{start}\n"] * RAISING
    lines += [f"shop-0,many,{start}\n"] * UNREADABLE
    with path.open("a") as file:
        file.write("".join(lines))

    def has_watermark(now):
        clock = now.components["sales"].event_clock
        return clock is not None and clock.clock == start + 49 - 100

    def is_saved(now):
        return now.late == known.figures["late"] and now.acked == known.figures["read"]

    running.wait_until(has_watermark, 60)
    with path.open("a") as file:
        file.write(f"shop-0,5,{start - 500}\n" * LATE)
    running.wait_until(is_saved, 60)
    running.wait_until(lambda now: now.checkpoints.last.under_way == 0, 60)
    running.wait_until(lambda now: now.components["store"].executed >= known.figures["stored"], 60)


class FrontEnds:
    def __init__(self, cluster, server, browser, capsys):
        self.cluster = cluster
        self.address = server.address
        self.headers = {"Authorization": f"Bearer {server.token}"}
        self.browser = browser
        self.capsys = capsys

    def get(self, path):
        with urllib.request.urlopen(urllib.request.Request(f"{self.address}/{path}", headers=self.headers)) as response:
            return response.read().decode()

    def command(self, *arguments):
        self.capsys.readouterr()
        assert run([*arguments, "--nimbus", self.cluster._processes.cluster.address]) == 0
        return self.capsys.readouterr().out

    def compare(self, known):
        self.compare_web_ui(known)  # first, because it waits for the figures that the server has cached
        self.compare_rest(known)
        self.compare_prometheus(known)
        self.compare_commands(known)

    def compare_web_ui(self, known):
        figures = known.figures
        label = " (all versions)" if known.is_deployed else ""
        self.browser.open(f"{self.address}/#/topology/counted/")
        self.browser.until_text(f"{figures['received']} in, {figures['passed']} out")
        ledger = "[...document.querySelectorAll('.ledger dl > div')].map((one) => one.textContent)"
        for name, figure in (("emitted", "read"), (f"dead letters{label}", "dead_letters"), (f"late{label}", "late")):
            self.browser.until_true(f"{ledger}.includes('{name}{figures[figure]}')")
        cells = self.browser.run(ROW_OF_PAID)
        assert [int(cells[at]) for at in (4, 5, 12)] == [figures["received"], figures["passed"], figures["raising"]]

    def compare_rest(self, known):
        figures = known.figures
        document = json.loads(self.get("api/topologies/counted"))
        assert figures_of(document) == figures
        assert document["spans_versions"] == known.is_deployed
        (listed,) = json.loads(self.get("api/topologies"))["topologies"]
        assert (listed["emitted"], listed["dead_letters"]) == (figures["read"], figures["dead_letters"])
        assert listed["spans_versions"] == known.is_deployed

        storm = json.loads(self.get("api/v1/topology/counted"))
        assert [bolt["emitted"] for bolt in storm["bolts"] if bolt["boltId"] == "paid"] == [figures["passed"]]
        bolts = json.loads(self.get("api/v1/topology/counted/metrics"))["bolts"]
        (streams,) = [bolt["emitted"] for bolt in bolts if bolt["id"] == "paid"]
        assert [stream["value"] for stream in streams if "default" in stream["stream_id"]] == [figures["passed"]] * 3

    def compare_prometheus(self, known):
        samples = dict(line.rsplit(" ", 1) for line in self.get("metrics").splitlines() if not line.startswith("#"))

        def sample(name, component=""):
            labels = f',component="{component}"' if component else ""
            return int(samples[f'rainband_{name}{{topology="counted"{labels}}}'])

        assert known.figures == {
            "read": sample("topology_emitted_total"),
            "received": sample("component_executed_total", "paid"),
            "passed": sample("component_emitted_total", "paid"),
            "stored": sample("component_executed_total", "store"),
            "dead_letters": sample("topology_dead_letters_total"),
            "raising": sample("component_dead_letters_total", "paid"),
            "late": sample("topology_late_total"),
            "windows": sample("component_state_windows", "sales"),
        }
        assert sample("component_emitted_total", "orders") == known.figures["read"]

    def compare_commands(self, known):
        figures = known.figures
        lines = self.command("monitor", "counted", "--json", "--timeout", "0.1").splitlines()
        assert figures_of(json.loads(lines[0])) == figures

        text = self.command("monitor", "counted", "--timeout", "0.1")
        header, numbers = re.search(r"^(EMITTED/S.*)\n(.*)", text, re.MULTILINE).groups()
        cells = dict(zip(header.split()[-4:], numbers.split()[-4:], strict=True))
        assert (int(cells["DEAD"]), int(cells["LATE"])) == (figures["dead_letters"], figures["late"])
        assert (ALL_VERSIONS in text) == known.is_deployed

        running = self.cluster.topology("counted")
        assert (running.dead_letters().kept, running.dead_letters(late=True).kept) == (
            figures["dead_letters"],
            figures["late"],
        )
        now = running.statistics()
        screen = TopScreen().draw(now, 200, 60).plain
        label = "; in all versions:" if known.is_deployed else ","
        assert f"{figures['read']} emitted = {figures['read']} checkpointed" in screen
        assert f"replayed{label} {figures['dead_letters']} dead-lettered, {figures['late']} late" in screen
        assert f"<td>{figures['received']}</td><td>{figures['passed']}</td>" in summary_of(now)


@pytest.fixture
def front_ends(tmp_path, capsys):
    program = chromium()
    with (
        own_network(),
        LocalCluster(processes=True, supervisors=1, slots=2) as cluster,
        PageServer(cluster, Config({"ui.port": 0}), tmp_path) as server,
        Browser(program) as browser,
    ):
        browser.log_in(server.link)
        yield FrontEnds(cluster, server, browser, capsys)
        assert browser.console == []


def test_every_front_end_shows_the_known_counts(front_ends, tmp_path: Path):
    cluster = front_ends.cluster
    path = tmp_path / "orders.csv"
    path.write_text("shop,cents,at\n")
    running = cluster.submit(known_counts.topology(str(path)))
    known = Known(batches=1, batches_of_version=1)
    feed_batch(running, path, known)
    front_ends.compare(known)

    cluster.kill_worker("paid")
    running.wait_until(lambda now: now.restarts > 0 and now.workers_running == 2, 60)
    known = Known(batches=2, batches_of_version=2)
    feed_batch(running, path, known)
    front_ends.compare(known)

    running = cluster.submit(known_counts.topology(str(path)), replace=True)
    running.wait_running(60)
    known = Known(batches=3, batches_of_version=1)
    feed_batch(running, path, known)
    front_ends.compare(known)
