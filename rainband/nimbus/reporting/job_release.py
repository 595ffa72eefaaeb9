"""Says when a topology needs a deploy because of the release that it was submitted with. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from rainband.build import PREVIOUS_RELEASE, VERSION
from rainband.records.health import OUTDATED, Finding, Health, Verdict
from rainband.records.statistics import Cause, Diagnosis, Statistics
from rainband.topology.plan import Plan, parse_version


def find_deploy_due(plan: Plan) -> list[Finding]:
    """Return a finding if the next release will not run the topology. It changes no verdict."""
    if not plan.release or parse_version(plan.release)[:2] >= parse_version(VERSION)[:2]:
        return []
    text = f"It was submitted with rainband {plan.release}, and needs a deploy before the next upgrade."
    return [Finding(Verdict.HEALTHY, "deploy_due", text, f"Submit it again: {plan.resubmit_command}")]


def with_outdated_verdict(statistics: Statistics, plan: Plan) -> Statistics:
    """Give an outdated topology its one finding, in place of those about the workers that refuse to run it."""
    text = (
        f"It waits for a deploy, and its state is kept. It was submitted with rainband {plan.release}, "
        f"and {VERSION} runs only the jobs of {PREVIOUS_RELEASE} or later."
    )
    cure = (
        f"If you no longer have its code, run rainband download {plan.name} FOLDER. "
        f"Read the upgrade notes, and submit it again: {plan.resubmit_command}"
    )
    health = Health(Verdict.FAILING, (Finding(Verdict.FAILING, OUTDATED, text, cure),))
    return replace(statistics, health=health, diagnosis=Diagnosis.of(Cause.FAILING, text, cure))
