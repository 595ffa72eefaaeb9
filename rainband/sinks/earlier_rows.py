"""The option `owns_table`: what a sink does about the rows that it finds when its topology starts without state."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from rainband import TopologyContext, UsageError

NOTICE = (
    "'{}' had rows before this topology began, perhaps from an earlier run. They stay, unless a new row has the same "
    "key. To delete them, submit it as a new topology with the option owns_table set to true. If they belong there, "
    "set it to false"
)


class EarlierRows:
    """A part of sinks. With `_is_result`, a streaming query writes the table, which should then equal it."""

    _owns_table: bool | None = None
    _is_result = False

    def _set_owns_table(self, owns_table: bool | None) -> None:
        if not isinstance(owns_table, bool | None):
            raise UsageError(f"owns_table is {owns_table!r:.80}", "Write true or false, without quotes")
        self._owns_table = owns_table

    def _deal_with_earlier_rows(
        self,
        context: TopologyContext,
        name: str,
        deletes: bool,
        has_rows: Callable[[], bool],
        clear: Callable[[], None],
    ) -> None:
        """For `prepare`, because no task writes before all are prepared. A sink that `deletes` is a mirror."""
        if not getattr(context, "is_first_start", False) or context.task_index:  # a test may bring its own context
            return
        if self._owns_table:
            clear()
        elif self._owns_table is None and (deletes or self._is_result):
            # A sink need not read, so its start must not depend on that right, or on the server being up.
            with suppress(Exception):
                if has_rows():
                    context.report_notice(NOTICE.format(name))
