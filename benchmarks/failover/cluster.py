"""Two Nimbuses and three supervisors on loopback, started from the command line, and ways to break them."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import psutil
from servers import free_port

from kit.chaos import wait
from rainband import Client, RainbandError
from rainband.messaging.keys import Keys, ensure_local_key
from rainband.records.statistics import ClusterSummary

HOSTS = ("host-1", "host-2", "host-3")
SLOTS = 4
WAIT_S = 120.0
LATE_REPORT_S = 0.5  # Nimbus may still read a heartbeat of a supervisor that was just killed


class Cluster:
    """The daemons by name. Call `close` to end them and their workers."""

    def __init__(self, folder: Path, store_url: str) -> None:
        self.folder = folder
        self.seeds = {name: f"127.0.0.1:{free_port()}" for name in ("nimbus-1", "nimbus-2")}
        self.environment = {**os.environ, "HOME": str(folder), "RAINBAND_NIMBUS_SEEDS": ",".join(self.seeds.values())}
        self._keys = Keys.load(ensure_local_key(folder / ".rainband" / "keys"))
        self.daemons: dict[str, subprocess.Popen[bytes]] = {}
        self._workers: dict[str, set[psutil.Process]] = {name: set() for name in HOSTS}
        self._settings = {
            name: [f"nimbus.state={store_url}", f"nimbus.port={seed.rpartition(':')[2]}"]
            for name, seed in self.seeds.items()
        }
        for name in HOSTS:
            ports = ",".join([str(free_port()) for _ in range(SLOTS)])
            self._settings[name] = [
                f"supervisor.id={name}",
                f"supervisor.slots.ports={ports}",
                "supervisor.worker.env=BENCHMARK_HOST",
            ]

    def start_missing(self) -> None:
        """Start the daemons that do not run, and wait until all have joined."""
        for name, settings in self._settings.items():
            if name not in self.daemons:
                argv = [sys.executable, "-m", "rainband", "supervisor" if name in HOSTS else "nimbus"]
                argv += ["--state", str(self.folder / name), *[word for one in settings for word in ("-c", one)]]
                environment = {**self.environment, "BENCHMARK_HOST": name}
                with open(self.folder / f"{name}.log", "ab") as log:
                    # Linux may share the processors by session, and each worker has its own.
                    self.daemons[name] = subprocess.Popen(
                        argv, cwd=self.folder, env=environment, stderr=log, start_new_session=True
                    )
        started_at = time.monotonic() + LATE_REPORT_S
        wait(lambda: self._is_whole(started_at), WAIT_S)

    def _is_whole(self, since: float) -> bool:
        with suppress(RainbandError):
            summary = self._summary()
            heard = [one for one in summary.supervisors if one.alive and one.heard_s < time.monotonic() - since]
            return (len(summary.nimbuses), len(heard)) == (len(self.seeds), len(HOSTS))
        return False

    def _summary(self) -> ClusterSummary:
        with Client(*self.seeds.values(), keys=self._keys) as client:
            return client.cluster()

    def leader(self) -> str:
        address = self._summary().leader
        return next(name for name, seed in self.seeds.items() if seed == address)

    def run(self, *words: str) -> None:
        argv = [sys.executable, "-m", "rainband", *words]
        subprocess.run(argv, cwd=self.folder, env=self.environment, stdout=subprocess.DEVNULL, check=True)

    def workers(self, host: str) -> list[psutil.Process]:
        """The workers that its supervisors have started, including those of an earlier supervisor."""
        if host in self.daemons:
            self._workers[host].update(psutil.Process(self.daemons[host].pid).children())
        return [worker for worker in self._workers[host] if worker.is_running()]

    def signal_workers(self, host: str, number: int) -> None:
        for worker in self.workers(host):
            with suppress(psutil.NoSuchProcess):
                worker.send_signal(number)

    def kill(self, name: str) -> None:
        """Kill only the daemon."""
        if name in HOSTS:
            psutil.Process(self.daemons[name].pid).suspend()  # so that it starts no worker that we would miss
            self.workers(name)
        daemon = self.daemons.pop(name)
        daemon.kill()
        daemon.wait()

    def close(self) -> None:
        for name in list(self.daemons):
            self.kill(name)
        for host in HOSTS:
            self.signal_workers(host, signal.SIGKILL)
