"""Before the statements of a batch run, each table with `cache_s` is asked for the keys that they will look for."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from rainband import TopologyContext
from rainband.formats import Decoder, Fields
from rainband.sql.connectors import json_form, model_of, server_table
from rainband.sql.database import Connection
from rainband.sql.plan import NUMBER, JsonForm, Lookup
from rainband.sql.running.execution.broken_functions import FunctionWatch
from rainband.sql.running.execution.steps import Step, as_table
from rainband.sql.running.tables import Arrow, TableMaker
from rainband.tables.cache import CACHE_ROWS, Cache
from rainband.tables.fixed import FixedTable


class LookupTable:
    """One task's connection and cache for a lookup. DuckDB knows its last answer as the table `name`."""

    def __init__(
        self,
        name: str,
        lookup: Lookup,
        connection: Connection,
        watches: Sequence[FunctionWatch],
        context: TopologyContext,
    ) -> None:
        self.name = name
        self.lookup = lookup
        self.connection = connection
        self.context = context
        table = lookup.table
        if table.fixed_rows is None:
            self.server = server_table(table, lookup.keys)
        else:
            self.server = FixedTable(table.name, table.fixed_rows, lookup.keys)
        self.server.prepare(context)
        self.cache = Cache(self._ask, table.options["cache_s"], table.options.get("cache_rows", CACHE_ROWS))
        self.decoder = Decoder(Fields(of=model_of(table.columns)))
        self.maker = TableMaker(connection, table.columns, table)
        self.json_form: JsonForm = "text" if json_form(table) == "text" else "either"
        self.questions = {sql: Step(connection, [question], watches) for sql, question in lookup.questions.items()}

    def load(self, statements: Sequence[str], rows: Arrow, now: float) -> dict[int, str]:
        """Make the answer for these rows. Returns, by their index, why some have none. Raises TableUnavailable."""
        joining = [statement for statement in statements if self.name in statement]
        steps = [step for sql, step in self.questions.items() if any(sql in statement for statement in joining)]
        if not steps:
            return {}
        asking, bad = [], dict[int, str]()
        for step in steps:
            (keys,), failed = step.compute(rows, as_table)
            asking.append(keys.drop_null())
            bad |= failed
        answers = self.cache.rows([key for keys in asking for key in self._keys_in(self._distinct(keys))], now)
        found = [(key, row) for key, own in answers.items() if isinstance(own, list) for row in own]
        answer, problems = self.maker.table([row for _, row in found], self.json_form)
        if self.maker.rounded:
            self.context.report_degraded(f"in {self.lookup.table.name}, {self.maker.rounded}")
        self.connection.register(self.name, answer)
        spoilt = {key: str(own) for key, own in answers.items() if isinstance(own, Exception)}
        spoilt |= {found[index][0]: problem for index, problem in problems.items()}
        for keys in asking if spoilt else ():
            for key, number in zip(self._keys_in(keys), keys[NUMBER].to_pylist(), strict=True):
                if key in spoilt:
                    bad[number] = f"the row {key!r:.80} of {self.lookup.table.name}: {spoilt[key]}"
        return bad

    def _distinct(self, keys: Arrow) -> Arrow:
        return keys.group_by(list(self.lookup.keys), use_threads=False).aggregate([])

    def _keys_in(self, keys: Arrow) -> list[Any]:
        columns = [keys[name].to_pylist() for name in self.lookup.keys]
        return columns[0] if len(columns) == 1 else list(zip(*columns, strict=True))

    def _ask(self, keys: list[Any]) -> dict[Any, Any]:
        """For each key its rows, or an error. A row has its key as it was asked for, since a hash may lack it."""
        names, answers = self.lookup.keys, defaultdict[Any, Any](list)
        found = self.server.find(keys)
        good = [(key, row) for key, row in found if not isinstance(row, Exception)]
        records = [row | dict(zip(names, key if len(names) > 1 else [key], strict=True)) for key, row in good]
        records = self.server._for_fields(records, self.decoder.fields)
        decoded = [(key, row) for (key, _), row in zip(good, self.decoder.mappings(records), strict=True)]
        for key, row in decoded:
            answers[key].append(row)
        return answers | {key: row for key, row in [*found, *decoded] if isinstance(row, Exception)}
