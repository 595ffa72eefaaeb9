"""`rainband chaos`: attack a running topology on purpose, and see that nothing is lost."""

from __future__ import annotations

import itertools
import random
import threading
from typing import TYPE_CHECKING, Any

import click

from rainband.cli import options
from rainband.cli.text.output import parse_duration, print_json, print_text
from rainband.cli.text.phrases import user_components
from rainband.core.clock import Clock, SystemClock
from rainband.errors import NotReached, Refused, UsageError, did_you_mean

if TYPE_CHECKING:
    from rainband.client.client import Client, Running
    from rainband.records.heartbeats import WorkerHeartbeat
    from rainband.records.placement import Assignment
    from rainband.records.statistics import Statistics

POLL_S = 0.05
RECOVERY_S = 120.0
PAUSE = "10s"


@click.group("chaos")
def chaos_command() -> None:
    """Inject failures into a running topology to check that nothing is lost."""


@chaos_command.command("kill-worker")
@click.argument("name")
@click.option("--component", metavar="COMP", help="Kill a worker that runs this component (default: any).")
@click.option("--every", metavar="TIME", help="Repeat every TIME (10s, 2m), until --times or Ctrl-C.")
@click.option("--times", type=click.IntRange(1), metavar="N", help="Number of kills (default: 1; --every: no limit).")
@click.option("--seed", type=int, help="Random seed, to pick the same workers again.")
@options.cluster_options
@options.timeout_option(RECOVERY_S, "How long to wait for each replacement.")
@options.json_option
@options.traceback_option
def kill_worker_command(
    name: str,
    component: str | None,
    every: str | None,
    times: int | None,
    seed: int | None,
    client: Client,
    timeout_s: float,
    as_json: bool,
) -> None:
    """Kill (with kill -9) a worker of topology NAME that runs on this machine, and report how it recovers."""
    pause_s = parse_duration(every or PAUSE)
    kills = times if times is not None or every is not None else 1
    running = client.topology(name)
    generator = random.Random(seed)
    clock = SystemClock()
    for number in itertools.count(1):
        begun = clock.now()
        report = kill_and_watch(running, generator, component, timeout_s, clock)
        print_kill(report, number, kills, as_json)
        if number == kills:
            break
        threading.Event().wait(max(0.0, pause_s - (clock.now() - begun)))


def kill_and_watch(
    running: Running, generator: random.Random, component: str | None, timeout_s: float, clock: Clock
) -> dict[str, Any]:
    """Kill one worker, and report the recovery. Raises Refused if there is none, NotReached if no other one starts."""
    from rainband.supervisor.embedded import kill_worker

    before = running.statistics()
    summary = running.summary()
    assignment = summary.assignment
    if assignment is None:
        raise Refused(f"{running.name} is not running yet", "Wait until it is ACTIVE")
    victim = choose_victim(before, assignment, generator, component)
    if not kill_worker(victim.pid, assignment.topology_id, victim.port):
        raise Refused(
            f"pid {victim.pid} on this machine is not a worker of {running.name}",
            "Run this command on the machine where the worker runs, as the same user",
        )
    at = clock.now()
    report: dict[str, Any] = {
        "topology": running.name,
        "killed": {"pid": victim.pid, "port": victim.port, "components": user_components(victim)},
    }
    report |= time_recovery(running, victim, at, timeout_s, clock)
    report["ledger"] = count_roots(running.statistics(), before)
    return report


def choose_victim(
    statistics: Statistics, assignment: Assignment, generator: random.Random, component: str | None
) -> WorkerHeartbeat:
    """Choose a running worker, or one that runs `component`. Raises Refused if there is none."""
    known = {placement.executor.component for placement in assignment.placements}
    if component is not None and component not in known:
        fix = did_you_mean(component, known) or f"The components are {sorted(known)}"
        raise UsageError(f"there is no component {component!r}", fix)
    ports = {p.slot.port for p in assignment.placements if component in (None, p.executor.component)}
    victims = [w for w in statistics.workers if w.state == "RUNNING" and w.port in ports]
    if not victims:
        raise Refused(f"no worker of {statistics.name} is running" + (f" {component}" if component else ""))
    return generator.choice(sorted(victims, key=lambda worker: worker.port))


def time_recovery(
    running: Running, victim: WorkerHeartbeat, at: float, timeout_s: float, clock: Clock
) -> dict[str, Any]:
    """The seconds from the kill until Nimbus noticed it, and until all workers were running again."""
    noticed_s: float | None = None
    while True:
        now = running.statistics()
        passed_s = clock.now() - at
        here = [worker for worker in now.workers if worker.port == victim.port]
        old = any(worker.pid == victim.pid and worker.state == "RUNNING" for worker in here)
        if noticed_s is None and not old:
            noticed_s = passed_s
        if noticed_s is not None and now.workers_running >= now.workers_wanted:
            new = [worker.pid for worker in here if worker.pid != victim.pid]
            back = {"noticed_s": round(noticed_s, 2), "running_s": round(passed_s, 2)}
            return {**back, "new_pid": new[0] if new else None}
        if passed_s > timeout_s:
            has = f"only {now.workers_running} of {now.workers_wanted} workers of {running.name} are running again"
            raise NotReached(f"{has} after {timeout_s:g} s", f"See: rainband errors {running.name}")
        threading.Event().wait(POLL_S)


def count_roots(now: Statistics, before: Statistics) -> dict[str, Any]:
    """The current number of root tuples in each state. Replays are counted since `before`."""
    again = now.counters.get("read_again", 0)
    return {
        "emitted": now.emitted,
        "acked": now.acked,
        "in_flight": now.pending,
        "failed": now.failed,
        "replayed": now.replayed - before.replayed,
        "read_again": again - before.counters.get("read_again", 0),
        "dead_letters": now.dead_letters,
        "lost": now.lost,
    }


def print_kill(report: dict[str, Any], number: int, kills: int | None, as_json: bool) -> None:
    """Print the report of one kill, as five lines or one document."""
    if as_json:
        print_json(report)
        return
    killed, counts = report["killed"], report["ledger"]
    which = "" if kills == 1 else f" ({number} of {kills})" if kills else f" ({number})"
    print_text(
        f"killed    worker pid {killed['pid']} on port {killed['port']}: {', '.join(killed['components'])}{which}"
    )
    print_text(f"noticed   after {report['noticed_s']} s")
    new = f"pid {report['new_pid']}" if report["new_pid"] else "on other slots"
    print_text(f"running   again after {report['running_s']} s, {new}")
    print_text(
        f"rows      emitted {counts['emitted']:,} = acked {counts['acked']:,} + in flight {counts['in_flight']:,}"
        f" + failed {counts['failed']:,}" + (f" + lost {counts['lost']:,}" if counts["lost"] else "")
    )
    print_text(
        f"replays   {counts['replayed']:,} sent again, {counts['read_again']:,} read again after their spout died;"
        f" dead letters {counts['dead_letters']:,}; lost {counts['lost']:,}"
    )
