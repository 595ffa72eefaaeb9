"""Restores the selected topologies one by one for `rainband restore`, and prints what became of each."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime

from rainband.cli.text.output import print_error, print_note, print_result
from rainband.client.backups.archive import Restorer
from rainband.client.backups.restore_selection import RestoreSelection
from rainband.client.backups.stored_states import lineage_of, moment
from rainband.client.deploys.table_notes import table_notes
from rainband.errors import ClusterUnavailable, RainbandError, Refused
from rainband.records.backups import TopologyBackup
from rainband.records.statistics import Topologies
from rainband.runtime.compatibility.rewinds import warn_of_lost_calls
from rainband.topology.plan import Plan


@dataclass(frozen=True)
class Submitted:
    """A topology that has been submitted, and continues from `record`."""

    record: TopologyBackup
    lineage: str


@dataclass(frozen=True)
class NotSubmitted:
    """A topology that was skipped or stays killed, with its result as JSON and as text."""

    document: dict[str, object]
    text: str


@dataclass(frozen=True)
class RestoreRun:
    """One run of the command. A topology that cannot be restored does not keep the others from it."""

    selection: RestoreSelection
    restorer: Restorer
    active: bool
    as_json: bool

    def restore_all(self, listed: Topologies) -> int:
        """Restore the topologies that are not among those `listed` by the cluster. Returns the exit code."""
        existing = self.selection.find_existing(listed)
        exit_code = 0
        for name in self.selection.names:
            try:
                outcome = skip(name, "already exists") if name in existing else self._restore(name)
            except ClusterUnavailable:
                raise
            except RainbandError as error:
                exit_code = print_error(Refused(f"{name} was not restored: {error.message}", error.fix), self.as_json)
                continue
            if isinstance(outcome, Submitted):
                self._print_submitted(name, outcome)
            else:
                print_result(self.as_json, outcome.document, outcome.text)
        return exit_code

    def _restore(self, name: str) -> Submitted | NotSubmitted:
        if self.selection.skips_as_killed(name):
            return skip(name, "was killed. To restore it anyway, add its name")
        topology = self.selection.load(name)
        starts_over = name in self.selection.start_over
        if topology.killed is not None and not starts_over:
            self.restorer.restore_killed(topology)
            text = f"{name} restored as a killed topology; to start it: rainband rollback {name}"
            return NotSubmitted({"name": name, "done": "kept", "version": topology.version}, text)
        record = self.restorer.restore(topology, start_over=starts_over, active=self.active)
        return Submitted(record, lineage_of(topology).id)

    def _print_submitted(self, name: str, submitted: Submitted) -> None:
        record = submitted.record
        source = "savepoint" if self.selection.source.is_savepoint else record.source
        tables = table_notes(self.restorer.control, name)
        plan = Plan.decode(record.plan)
        warnings = warn_of_lost_calls(plan, moment(record.at))
        document = {
            "name": name,
            "done": "restored",
            "version": record.version,
            "as_of": datetime.fromtimestamp(record.at, UTC).isoformat(),
            "is_outdated": plan.is_outdated,
            "source": source,
            "lineage": submitted.lineage,
            "tables": tables,
        }
        if warnings:
            document["warnings"] = warnings
        if name in self.selection.start_over:
            start = "from the beginning"
        else:
            start = f"as of {moment(record.at)}, from the {source}"
        print_result(self.as_json, document, f"{name} restored: version {record.version}, {start}")
        for line in [*tables, *[f"warning: {warning}" for warning in warnings]]:
            print_note(line)
        if plan.is_outdated:
            print_note(f"{name} is from rainband {plan.release}, and waits for a deploy: {plan.resubmit_command}")


def skip(name: str, reason: str) -> NotSubmitted:
    return NotSubmitted({"name": name, "done": "left"}, f"{name} {reason}")
