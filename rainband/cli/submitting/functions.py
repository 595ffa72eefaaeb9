"""Tells the user of `submit` where to call the functions that the topology serves."""

from __future__ import annotations

from contextlib import suppress

from rainband.cli.text.output import DeployOutput
from rainband.cli.text.served import describe_functions, list_urls
from rainband.client.running import Running
from rainband.errors import NotReached
from rainband.records.statistics import Statistics
from rainband.topology.plan import Plan

CONNECT_S = 5.0


def report_functions(running: Running, plan: Plan, output: DeployOutput) -> dict[str, list[str]]:
    """Print the URLs at the servers that the workers have reached, and return them by function."""
    serving = [component.id for component in plan.components.values() if component.serves]

    def list_servers(now: Statistics) -> list[str]:
        return sorted({url for name in serving if name in now.components for url in now.components[name].drpc_servers})

    def list_problems(now: Statistics) -> list[str]:
        return [problem for name in serving if name in now.components and (problem := now.components[name].degraded)]

    with suppress(NotReached):
        running.wait_until(lambda now: bool(list_servers(now) or list_problems(now)), CONNECT_S)
    statistics = running.statistics()
    urls = list_urls(plan, list_servers(statistics))
    for line in describe_functions(plan, urls):
        output.report(line)
    problems = list_problems(statistics)
    if problems or not any(urls.values()):
        why = problems[0] if problems else f"no worker has reached a DRPC server yet. See: rainband health {plan.name}"
        output.warnings.append(warning := f"{plan.name} serves {', '.join(urls)}, but {why}")
        output.note(f"warning: {warning}")
    return urls
