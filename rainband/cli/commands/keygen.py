"""`rainband keygen`: create a key that also works on other addresses than loopback."""

from __future__ import annotations

from pathlib import Path

import click

from rainband.cli import options
from rainband.cli.text.output import print_json, print_note, print_text
from rainband.errors import UsageError


@click.command("keygen")
@click.argument("directory", type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--replaces", type=click.Path(file_okay=False, path_type=Path), metavar="DIRECTORY",
    help="Also write zookeeper.auth, with the ZooKeeper credentials derived from the directory's old key.",
)  # fmt: skip
@options.json_option
@options.traceback_option
def keygen_command(directory: Path, replaces: Path | None, as_json: bool) -> None:
    """Write a new cluster key into DIRECTORY, which is created if necessary. Only you can read the key.

    Copy the directory to every machine in the cluster and to everyone who submits topologies, and set keys.dir to it.
    """
    from rainband.messaging.keys import KEY_FILE, Keys

    old = Keys.load(replaces / KEY_FILE) if replaces is not None else None
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise UsageError(f"cannot create {directory}: {error.strerror}") from None
    path = directory / KEY_FILE
    Keys.generate().save(path)
    if old is not None and not old.is_local:  # no credentials are derived from a local key
        from rainband.nimbus.store.opening import AUTH_FILE, derived_credentials, write_credentials

        write_credentials(directory / AUTH_FILE, derived_credentials(old))
        print_note(f"if Nimbus uses ZooKeeper and has no nimbus.zookeeper.auth.file, set it to {directory / AUTH_FILE}")
    if as_json:
        print_json({"key_file": str(path)})
    else:
        print_text(f"{path}\nSet RAINBAND_KEYS_DIR={directory}, or -c keys.dir={directory}, for all commands")
