"""`topology.spout.ack`: when a spout gets `ack` in a topology with state or a sink."""

from __future__ import annotations

from rainband.core.config.settings import Config
from rainband.topology.components import can_seek, overrides
from rainband.topology.plan import Plan

SPOUT_ACK = "topology.spout.ack"
PROCESSED = "processed"


def ack_mode_of(plan: Plan, spout: str) -> object:
    """Return the spout's setting, or else the topology's, or None if the user has not chosen."""
    return plan.components[spout].config.get(SPOUT_ACK) or plan.config.get(SPOUT_ACK)


def default_ack_setting(component: object, config: Config) -> dict[str, str]:
    """Return the setting that a spout's class asks for, unless the topology's `config` has one."""
    is_asked_for = getattr(component, "acks_after_processing", False) is True
    return {SPOUT_ACK: PROCESSED} if is_asked_for and SPOUT_ACK not in config.plain() else {}


def spouts_awaiting_processing(plan: Plan) -> list[str]:
    spouts = [name for name, component in plan.components.items() if component.kind == "spout"]
    return [name for name in spouts if plan.has_state and ack_mode_of(plan, name) == PROCESSED]


def awaited_bolts(plan: Plan) -> frozenset[str]:
    """Return the bolts and sinks for which the acks of some spout wait."""
    return frozenset(bolt for spout in spouts_awaiting_processing(plan) for bolt in plan.downstream(spout))


def acks_when_processed(plan: Plan, name: str, spout: object) -> bool:
    """Whether the setting applies. A spout that can seek and has no `ack` or `fail` would only lose exactly-once."""
    needs_verdicts = overrides(spout, "ack") or overrides(spout, "fail") or not can_seek(spout)
    return needs_verdicts and name in spouts_awaiting_processing(plan)
