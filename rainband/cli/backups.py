"""Commands for the loss of a whole cluster: `backup` and `restore`."""

from __future__ import annotations

import contextlib
from datetime import UTC, datetime
from pathlib import Path

import click

from rainband.cli import options
from rainband.cli.output import print_error, print_json, print_note, print_text
from rainband.errors import ClusterUnavailable, RainbandError, Refused, UsageError


@click.command("backup")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@click.option("--without-state", is_flag=True, help="Pause nothing. A restore then needs scheduled savepoints.")
@options.nimbus_option
@options.settings_options
@options.json_option
@options.verbose_option
def backup_command(
    file: Path,
    without_state: bool,
    seeds: tuple[str, ...],
    config_file: str | None,
    settings: tuple[str, ...],
    as_json: bool,
    verbose: bool,
) -> int:
    """Write all topologies of the running cluster to FILE, with their code, settings, versions, positions and state.

    Each stateful topology pauses for a savepoint. If one of these fails, FILE stays as it is, and the rest is written
    to FILE.incomplete. If Nimbus has lost an earlier version, FILE is written without it, and the exit code is not 0.
    """
    from rainband.client.backups import write_backup
    from rainband.client.blobs import RetryingControl, expect
    from rainband.client.savepoints import check_path, sync_directory
    from rainband.config.settings import Config
    from rainband.records.requests import ListTopologies
    from rainband.records.statistics import Topologies

    lost_versions: dict[str, list[int]] = {}

    def note_lost(name: str, number: int) -> None:
        lost_versions.setdefault(name, []).append(number)
        print_note(f"the backup lacks the earlier version {number} of {name}, because Nimbus has lost its files")

    incomplete = check_path(file, "backup").with_name(f"{file.name}.incomplete")
    config = Config.layer(options.load_settings(config_file, settings))
    with contextlib.closing(options.control_of(config, seeds)) as control:
        listed = expect(control.call(ListTopologies()), Topologies)
        names = [one.name for one in listed.topologies]
        if not names and file.exists():  # after a disaster, a timer may run this before anybody has restored
            raise Refused(f"the cluster has no topologies, so {file} is not replaced", "Name a new file")
        problems = write_backup(incomplete, names, RetryingControl(control), not without_state, note_lost)
    problems |= {name: f"the stored row of {name} cannot be read" for name in listed.unreadable}
    if any(problems.values()):
        why = "; ".join(filter(None, problems.values()))
        raise Refused(f"the backup lacks some state: {why}", f"Everything else is in {incomplete}")
    size = incomplete.replace(file).stat().st_size
    sync_directory(file.parent)
    if as_json:
        written = {"done": "backed up", "file": str(file), "bytes": size, "topologies": list(problems)}
        print_json({**written, "lost_versions": lost_versions})
    else:
        print_text(f"{', '.join(problems) or 'no topology'} backed up: {file}, {size / 1e3:,.0f} kB")
    return Refused.exit_code if lost_versions else 0


@click.command("restore")
@click.argument("file")
@click.argument("names", nargs=-1)
@click.option("--savepoints", "url", default="", metavar="URL", help="Where the scheduled savepoints are, from here.")
@click.option("--state-url", default="", metavar="URL", help="Where topology.state.url is, from here.")
@click.option("--lineage", default="", metavar="ID", help="Which of several topologies with one name to restore.")
@click.option("--start-over", multiple=True, metavar="NAME", help="Restore NAME without state and positions.")
@click.option("--inactive", is_flag=True, help="Leave sources and sinks alone until: rainband activate")
@options.nimbus_option
@options.settings_options
@options.json_option
@options.verbose_option
def restore_command(
    file: str,
    names: tuple[str, ...],
    url: str,
    state_url: str,
    lineage: str,
    start_over: tuple[str, ...],
    inactive: bool,
    seeds: tuple[str, ...],
    config_file: str | None,
    settings: tuple[str, ...],
    as_json: bool,
    verbose: bool,
) -> int:
    """Start the topologies of the backup FILE on a new cluster, or only those with these NAMES.

    Each continues from its newest checkpoint at topology.state.url, or else from its newest scheduled savepoint or the
    backup. FILE may also be that URL, which needs no backup, or one scheduled savepoint. Topologies that the cluster
    already has are left alone, so you can repeat the command.
    """
    from rainband.checkpoints.run_folder import RunFolder
    from rainband.client.backups import Restorer, read_backup, with_lineage
    from rainband.client.blobs import RetryingControl, expect
    from rainband.client.stored_states import lineage_of, moment, topology_at
    from rainband.client.table_notes import table_notes
    from rainband.config.settings import Config
    from rainband.records.requests import ListTopologies
    from rainband.records.statistics import Topologies

    path = None if "://" in file or Path(file).is_dir() else Path(file)
    topologies, is_savepoint = ([], False) if path is None else read_backup(path)
    if path is None:
        if start_over or state_url:
            raise UsageError("--start-over and --state-url need a backup, not a folder", "Leave them out")
        state_url, shown = file, RunFolder(file).url
        known = sorted(RunFolder(file).runs_by_name())
        if not known:
            raise UsageError(f"{shown} has no checkpoints", "Name the value of topology.state.url, or a backup file")
    else:
        known, shown = [one.name for one in topologies], file
    if unknown := sorted({*names, *start_over} - {*known}):
        raise UsageError(f"{shown} has no topology {unknown[0]!r}", f"It has: {', '.join(known) or 'none'}")
    if lineage and (len(names or known) != 1 or is_savepoint or start_over):
        raise UsageError("--lineage chooses the state of one topology", "Give one NAME, and a backup or a state URL")
    if not known:
        print_note(f"{shown} has no topologies")
    backups = {one.name: with_lineage(one, lineage) for one in topologies}
    config, code = Config.layer(options.load_settings(config_file, settings)), 0
    with contextlib.closing(options.control_of(config, seeds)) as control:
        there = {one.name for one in expect(control.call(ListTopologies()), Topologies).topologies}
        restorer = Restorer(RetryingControl(control), path, print_note, not is_savepoint, url, state_url)
        for name in [name for name in known if name in (names or known)]:
            if name in there:
                print_json({"name": name, "done": "left"}) if as_json else print_text(f"{name} is there already")
                continue
            try:
                topology = backups.get(name) or topology_at(state_url, name, lineage)
                found = restorer.restore(topology, start_over=name in start_over, active=not inactive)
            except ClusterUnavailable:
                raise
            except RainbandError as error:
                code = print_error(Refused(f"{name} is not restored: {error.message}", error.fix), as_json)
                continue
            source, tables = "savepoint" if is_savepoint else found.source, table_notes(restorer.control, name)
            if as_json:
                as_of = datetime.fromtimestamp(found.at, UTC).isoformat()
                done = {"name": name, "done": "restored", "version": found.version, "as_of": as_of}
                print_json({**done, "source": source, "lineage": lineage_of(topology).id, "tables": tables})
            else:
                start = "from the beginning" if name in start_over else f"as of {moment(found.at)}, from the {source}"
                print_text(f"{name} restored: version {found.version}, {start}")
            for line in tables:
                print_note(line)
    print_note("a source that cannot go back that far shows in: rainband health NAME")
    return code
