"""Waits until Nimbus and all supervisors run the pods of this Helm revision, and no job is being moved.

It asks Nimbus rather than Kubernetes, so it needs no permissions.
"""

import json
import os
import sys
import time

from rainband import Client, RainbandError
from rainband.messaging.keys import cluster_keys

TIMEOUT_S = 6 * 3600


def find_obstacles(client: Client, expected: dict) -> list[str]:
    cluster = client.cluster()
    running = {host.supervisor: host.revision for host in cluster.supervisors if host.alive}
    obstacles = [name for name, revision in expected["supervisors"].items() if running.get(name) != revision]
    removed = [name for name in running if name.startswith(expected["prefix"]) and name not in expected["supervisors"]]
    obstacles += [f"{name} to stop" for name in removed]
    if cluster.revision != expected["nimbus"]:
        obstacles.append("Nimbus")
    moving = [job.name for job in client.topologies() if job.status == "REBALANCING" and job.name in expected["jobs"]]
    return obstacles + [f"{name} to finish moving" for name in moving]


def main() -> None:
    expected = json.loads(sys.argv[1])
    deadline = time.monotonic() + TIMEOUT_S
    reported = None
    seeds = os.environ["RAINBAND_NIMBUS_SEEDS"].split(",")
    with Client(*seeds, keys=cluster_keys(os.environ["RAINBAND_KEYS_DIR"])) as client:
        while time.monotonic() < deadline:
            try:
                obstacles = find_obstacles(client, expected)
            except RainbandError as error:
                obstacles = [f"Nimbus ({error.message})"]
            if not obstacles:
                return
            if obstacles != reported:
                sys.stderr.write(f"waiting for {', '.join(obstacles)}\n")
                reported = obstacles
            time.sleep(1)
    sys.exit("error: the pods did not roll out in time, so no job was submitted")


main()
