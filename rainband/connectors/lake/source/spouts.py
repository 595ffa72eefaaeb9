"""`DeltaSpout` and `IcebergSpout`, and their common base."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, Self, override

from rainband import EventTime, TopologyContext, UsageError
from rainband.connectors.addresses import settings_in
from rainband.connectors.lake.arguments import (
    check_delta_path,
    check_iceberg_name,
    check_libraries,
    check_settings,
    make_catalog_settings,
)
from rainband.connectors.lake.source.history import Lake
from rainband.connectors.lake.source.source import LakeSource
from rainband.core.durations import Seconds, in_seconds
from rainband.errors.kinds import with_reason
from rainband.sources.contract import SourceContext
from rainband.sources.deletions import Deletions
from rainband.sources.spout import Model, SourceSpout


class LakeSpout(SourceSpout[Model]):
    """The base of the spouts for lake tables. It takes the fields from the table unless they are given."""

    _has_guessed_json = True  # a later commit may add a column

    def __init__(self, source: LakeSource, outputs: Sequence[str], of: type[Model] | None, event_time: Any) -> None:
        _check_options(type(self).__name__, source)
        self._lake_source = source
        super().__init__(source, outputs=outputs, of=of, event_time=event_time)
        if not self.outputs:
            self.guess_outputs(self.read_schema().names)
        lacks_op = bool(source.key) and source.op_field not in self.default_fields()
        self._added_fields = [source.op_field] if lacks_op else []
        if lacks_op:
            self.outputs = (*self.default_fields(), source.op_field)

    def read_schema(self, context: TopologyContext | None = None) -> Any:
        """Return the table's columns as an Arrow schema, which ends with `op_field` if there is a `key`.

        A spout with a secret needs a `context` that has it. Raises UsageError.
        """
        source = self._lake_source
        if source.secret and context is None:
            raise _explain_unknown_columns(source, "only the workers have its secret")
        settings = source.settings | (settings_in(context, source.secret) if context else {})
        try:
            with closing(source.connect(settings)) as lake:
                history = lake.load()
                schema = None if history is None else source.find_schema(history)
        except UsageError:
            raise
        except Exception as error:  # each library and each store has its own
            raise _explain_unknown_columns(source, f"it cannot be opened here: {error}") from error
        if schema is None:
            raise _explain_unknown_columns(source, "it does not exist")
        return _make_row_schema(schema, source.op_field if source.key else "")

    def source_context(self, task: TopologyContext, without: Collection[str] = ()) -> SourceContext:
        return super().source_context(task, [*without, *(self._added_fields if self.source_model() else ())])

    def as_table(self, is_only_reader: bool) -> tuple[Self, Deletions | None]:
        source = self._lake_source
        return self, Deletions(op_field=source.op_field) if source.key else None

    @override
    def _follows_output_of(self, sink: Any) -> str:
        source = self._lake_source
        written = set(sink.writes_to() if hasattr(sink, "writes_to") else ())
        return f"the table {source.name}" if source.reads_commits and {source.system, source.name} <= written else ""


class DeltaSpout(LakeSpout[Model]):
    """Reads the Delta Lake table at `path`, a folder or URL, exactly once. Requires the `delta` extra.

    It emits the rows of the newest version, or of the one `as_of` a number or a time, unless `snapshot` is false. With
    `follow`, it then emits the rows of each later commit, for which it looks every `poll_s` seconds. With
    `catch_up`, it emits only the commits that exist when it starts, and ends. A run with its state continues there.

    With a `key`, each row also has `op_field`, which is "snapshot", "insert", "update" or "delete". Without one, the
    spout stops at a commit that deletes or replaces rows, unless `skip_changes` lets it leave out that whole commit.

    `settings` and `secret` work as in `DeltaSink`, and `outputs`, `of` and `event_time` as in `SourceSpout`. By
    default, the fields are the table's columns.
    """

    def __init__(
        self,
        path: str | Path,
        *,
        settings: Mapping[str, object] | None = None,
        secret: str = "",
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        event_time: str | EventTime | Callable[..., object] | None = None,
        follow: bool = False,
        catch_up: bool = False,
        as_of: int | datetime | str | None = None,
        snapshot: bool = True,
        key: Sequence[str] = (),
        op_field: str = "op",
        skip_changes: bool = False,
        poll_s: Seconds = 2.0,
    ) -> None:
        who = "DeltaSpout"
        path = check_delta_path(who, path).rstrip("/")
        source = LakeSource(
            system="Delta Lake",
            name=path,
            connect=partial(_connect_to_delta, path),
            settings=check_settings(who, settings),
            secret=secret,
            ends=not _check_flag(who, "follow", follow),
            catches_up=_check_flag(who, "catch_up", catch_up),
            as_of=_parse_as_of(who, as_of),
            snapshot=_check_flag(who, "snapshot", snapshot),
            key=[key] if isinstance(key, str) else list(key),
            op_field=op_field,
            skip_changes=_check_flag(who, "skip_changes", skip_changes),
            poll_s=in_seconds(poll_s),
        )
        super().__init__(source, outputs, of, event_time)


class IcebergSpout(LakeSpout[Model]):
    """Reads the Iceberg table `table`, such as "shop.orders", exactly once. Requires the `iceberg` extra.

    `url`, `warehouse`, `catalog`, `settings` and `secret` work as in `IcebergSink`. `outputs`, `of`, `event_time`,
    `follow`, `catch_up`, `as_of`, `snapshot`, `key`, `op_field`, `skip_changes` and `poll_s` work as in `DeltaSpout`.
    A number in `as_of` is the id of a snapshot.
    """

    def __init__(
        self,
        table: str,
        *,
        url: str = "",
        warehouse: str | Path = "",
        catalog: str = "default",
        settings: Mapping[str, object] | None = None,
        secret: str = "",
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        event_time: str | EventTime | Callable[..., object] | None = None,
        follow: bool = False,
        catch_up: bool = False,
        as_of: int | datetime | str | None = None,
        snapshot: bool = True,
        key: Sequence[str] = (),
        op_field: str = "op",
        skip_changes: bool = False,
        poll_s: Seconds = 2.0,
    ) -> None:
        who = "IcebergSpout"
        check_iceberg_name(who, table)
        source = LakeSource(
            system="Iceberg",
            name=table,
            connect=partial(_connect_to_iceberg, table, catalog),
            settings=check_settings(who, settings) | make_catalog_settings(url, warehouse),
            secret=secret,
            ends=not _check_flag(who, "follow", follow),
            catches_up=_check_flag(who, "catch_up", catch_up),
            as_of=_parse_as_of(who, as_of),
            snapshot=_check_flag(who, "snapshot", snapshot),
            key=[key] if isinstance(key, str) else list(key),
            op_field=op_field,
            skip_changes=_check_flag(who, "skip_changes", skip_changes),
            poll_s=in_seconds(poll_s),
        )
        super().__init__(source, outputs, of, event_time)


def _connect_to_delta(path: str, settings: dict[str, str]) -> Lake:
    check_libraries("DeltaSpout", "deltalake", "delta")
    from rainband.connectors.lake.source.delta import DeltaLake

    return DeltaLake(path, settings)


def _connect_to_iceberg(table: str, catalog: str, settings: dict[str, str]) -> Lake:
    check_libraries("IcebergSpout", "pyiceberg", "iceberg")
    from rainband.connectors.lake.source.iceberg import IcebergLake

    return IcebergLake(table, catalog, settings)


def _make_row_schema(table: Any, op_field: str) -> Any:
    import pyarrow

    # Names that begin with two underscores are reserved.
    fields = [field.with_name(field.name.strip("_")) if field.name.startswith("__") else field for field in table]
    if op_field and op_field not in [field.name for field in fields]:
        fields.append(pyarrow.field(op_field, pyarrow.string()))
    return pyarrow.schema(fields)


def _check_flag(who: str, name: str, value: object) -> bool:
    """In SQL, 'false' would otherwise count as true."""
    if not isinstance(value, bool):
        raise UsageError(f"{who}: {name} is {value!r:.80}", "Use true or false, without quotes")
    return value


def _parse_as_of(who: str, as_of: object) -> int | datetime | None:
    """SQL gives a time as text, and the editor a version too. A time without a zone is UTC."""
    if as_of is None or type(as_of) is int:
        return as_of
    if isinstance(as_of, str) and as_of.isdecimal():
        return int(as_of)
    try:
        moment = as_of if isinstance(as_of, datetime) else datetime.fromisoformat(str(as_of))
    except ValueError:
        fix = "Use the number of a version, or a time such as '2026-03-01T09:00Z'"
        raise UsageError(f"{who}: as_of is {as_of!r:.80}", fix) from None
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)


def _check_options(who: str, source: LakeSource) -> None:
    if not (type(source.poll_s) in (int, float) and source.poll_s > 0):
        raise UsageError(f"{who}: poll_s is {source.poll_s!r:.80}", "Use a positive number of seconds")
    if source.catches_up and not source.ends:
        raise UsageError(f"{who}: catch_up ends at the newest commit, but follow never ends", "Use only one of them")
    if not source.reads_commits and not source.snapshot:
        raise UsageError(f"{who}: without a snapshot, there is nothing to read", "Set follow or catch_up to true")
    if source.key and source.skip_changes:
        raise UsageError(f"{who}: a key reads the changes that skip_changes leaves out", "Use only one of them")


def _explain_unknown_columns(source: LakeSource, reason: str) -> UsageError:
    problem = f"the columns of the table '{source.name}' are unknown, because {reason}"
    return with_reason(UsageError(problem, "Name the fields with outputs=[...] or of=Model"), "unknown_fields")
