"""`rainband download`: save the code of a submitted topology."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.text.output import print_result
from rainband.errors import StoreError, UsageError

if TYPE_CHECKING:
    from rainband.client.client import Client


@click.command("download")
@click.argument("name")
@click.argument("folder", type=click.Path(path_type=Path))
@options.cluster_options
@options.json_option
@options.traceback_option
def download_command(name: str, folder: Path, client: Client, as_json: bool) -> None:
    """Save the files that were submitted with topology NAME in a new FOLDER, so that you can submit them again.

    The arguments of the submit are not stored.
    """
    from rainband.client.blobs import download
    from rainband.packaging.bundle import CODE, open_bundle
    from rainband.topology.plan import Plan

    if folder.exists():
        raise UsageError(f"{folder} already exists", "Name a new folder")
    plan = Plan.decode(client.topology(name).summary().plan)
    bundle = b"".join(download(client._rpc, plan.bundle))
    try:
        with tempfile.TemporaryDirectory() as scratch:
            unpacked = Path(scratch, "bundle")
            open_bundle(bundle, unpacked)
            shutil.move(unpacked / CODE, folder)
    except OSError as error:
        raise StoreError(f"cannot write {folder}: {error.strerror or error}") from None
    files = sorted(str(path.relative_to(folder)) for path in folder.rglob("*") if path.is_file())
    text = f"saved the code of {name} in {folder}"
    print_result(as_json, {"name": name, "folder": str(folder), "files": files}, text)
