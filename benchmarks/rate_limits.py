"""How much of a service's limits two workers use, with `rate=` and without, while one of them is killed once.

Run it with: PYTHONPATH=examples python -m benchmarks.rate_limits [SECONDS]
"""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence
from contextlib import closing
from typing import Any

import httpx
from servers.models import Models

from rainband import LocalCluster, Sink, TopologyContext, Tuple
from rainband.streams import StreamBuilder

REQUESTS_PER_S, TOKENS_PER_S, DELAY_S = 30, 400, 0.2
RUN_S = 120.0


def tokens_of(number: int) -> int:
    """Tokens are the tighter limit: a message has 20 on average."""
    return 15 + number % 11


class Ask:
    def __init__(self, url: str) -> None:
        self.url = url

    def prepare(self, context: TopologyContext) -> None:
        self.client = httpx.AsyncClient(base_url=self.url, trust_env=False)

    async def __call__(self, number: int) -> int:
        asked = {"messages": [{"content": "word " * tokens_of(number)}]}
        (await self.client.post("chat/completions", json=asked)).raise_for_status()
        return number


class Discard(Sink):
    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        pass


def measure(run_s: float, **options: Any) -> dict[str, float]:
    """The longest silence of the service is the restart, for which the second share does not count the limit."""
    with closing(Models(REQUESTS_PER_S, TOKENS_PER_S, DELAY_S)) as models, LocalCluster(processes=True) as cluster:
        builder = StreamBuilder("limits", {"topology.workers": 2})
        builder.source(range(10**6)).map(Ask(models.url), parallelism=2, **options).to("discard", Discard())
        running = cluster.submit(builder.create_topology())
        running.wait_until(lambda statistics: models.answered, 120)
        time.sleep(run_s / 2)
        cluster.kill_worker("Ask")
        time.sleep(run_s / 2)
        answered, refused, letters = models.answered.copy(), models.refused, running.dead_letters().kept
    times = [at for at, _ in answered]
    silence_s = max(map(float.__sub__, times[1:], times))
    needed_s = sum([len(texts[0].split()) for _, texts in answered]) / TOKENS_PER_S
    return {
        "of the limit": needed_s / (times[-1] - times[0]),
        "without the restart": needed_s / (times[-1] - times[0] - silence_s),
        "refused": refused / (refused + len(answered)),
        "dead letters": letters,
    }


if __name__ == "__main__":
    from benchmarks import rate_limits  # so that workers can import its classes

    seconds = float(sys.argv[1]) if sys.argv[1:] else RUN_S
    limits = {"rate": (REQUESTS_PER_S, TOKENS_PER_S), "cost": lambda number: (1, rate_limits.tokens_of(number))}
    for name, given in (("with rate=", limits), ("without", {})):
        figures = rate_limits.measure(seconds, **given)
        print(f"{name:11}", ", ".join([f"{what} {figure:.3g}" for what, figure in figures.items()]), flush=True)
