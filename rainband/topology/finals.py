"""What the engine knows about a stream's aggregate with `final()`.

Each key that has changed since its last final result has a timer for the end of the input. So checkpoints, rescaling
and state on disk treat a result that is still to come like any other timer.
"""

from __future__ import annotations

from collections.abc import Iterator
from sys import float_info
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rainband.topology.declared import Declaration
    from rainband.topology.plan import Plan

FINAL: Final = "final"  # the method, an entry of the aggregate's layout, and the name of its timers
UPDATES_ON: Final = "updates on "  # begins a layout entry for each stream of such an aggregate that bypasses final()
AT_END: Final = float_info.max  # only the end of the input moves a watermark past this time


def warnings_of_finals(declaration: Declaration, plan: Plan) -> Iterator[str]:
    """A warning for each aggregate with `final()` that reads a source which cannot end."""
    spouts = {
        declared.id: declared.snapshot.original for declared in declaration.components if declared.kind == "spout"
    }
    for aggregate in plan.components.values():
        if FINAL not in aggregate.layout:
            continue
        above = [name for name in spouts if aggregate.id in plan.downstream(name)]
        if endless := [name for name in above if getattr(spouts[name], "_is_endless", False)]:
            yield (
                f"final() of '{aggregate.id}' will emit nothing, because the source '{endless[0]}' never ends. The "
                "totals are kept in its state. For regular results, use a window instead, such as "
                "key_by(...).window(Tumbling(60), lateness_s=0).count()"
            )
