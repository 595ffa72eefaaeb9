"""`rainband edit`: serve the editor of flows, and start a cluster for them unless one runs."""

from __future__ import annotations

import contextlib
import threading
from pathlib import Path
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.embedded import embedded_cluster, report_end
from rainband.cli.pages import editor_for
from rainband.cli.process import log_to_stderr, raise_open_file_limit
from rainband.cli.signals import stopped_by_signals
from rainband.cli.text.output import print_json, print_note, print_text
from rainband.errors import ClusterUnavailable

if TYPE_CHECKING:
    from rainband.core.config.settings import Config

ANSWER_S = 1.0
NO_NIMBUS = (
    "warning: no Nimbus is responding at {}, so flows can be edited but not deployed. Start it, or omit --nimbus and "
    "nimbus.seeds, so that rainband edit starts a cluster itself"
)


@click.command("edit")
@click.argument("folder", type=click.Path(file_okay=False), default=".")
@click.option("--port", type=click.IntRange(0, 65535), help="Port of the web UI (ui.port; 0: any free port).")
@click.option(
    "--state", type=click.Path(), metavar="DIRECTORY", help="Where a new cluster keeps its state (state.dir)."
)
@options.secrets_option
@options.nimbus_option
@options.settings_options
@options.json_option
@options.verbose_option
def edit_command(
    folder: str,
    port: int | None,
    state: str | None,
    secrets: str | None,
    seeds: tuple[str, ...],
    config_file: str | None,
    settings: tuple[str, ...],
    as_json: bool,
    verbose: bool,
) -> None:
    """Build the flows in FOLDER in the browser, preview their rows at each step, and deploy them.

    A flow is a .sql file.

    Prints a URL with a token that is valid until Ctrl-C. If no cluster is running, it starts one as `rainband up` does,
    and Ctrl-C stops that too.
    """
    import rainband.ui.editor  # noqa: F401  # before a cluster starts: it may lack libraries
    from rainband.cli.recall import Here, recall, remembered
    from rainband.ui.access import Role
    from rainband.ui.server import PageServer

    config = options.load_config(config_file, settings, ui_port=port, state_dir=state, supervisor_secrets_dir=secrets)
    raise_open_file_limit()
    log_to_stderr(verbose)
    with stopped_by_signals(), contextlib.ExitStack() as stack:
        Path(folder).mkdir(parents=True, exist_ok=True)
        cluster, here = None, recall()
        if not (seeds or "nimbus.seeds" in config.explicit or here or _has_default_nimbus(config)):
            cluster = stack.enter_context(embedded_cluster(config, 1, None, verbose))
            here = Here(cluster.address, str(cluster.state))
            stack.enter_context(remembered(here))
        seeds = (cluster.address,) if cluster else seeds or options.seeds_of(config)
        control = stack.enter_context(contextlib.closing(options.control_of(config, seeds)))
        editor = stack.enter_context(editor_for(folder, config, seeds))
        server = stack.enter_context(PageServer(control, config, extension=editor.extension()))
        token = server.tokens.create_passing("editor", Role.DEPLOY)
        page = f"{server.address}/#token={token}"
        if as_json:
            print_json({"page": page, "token": token, "flows": str(editor.folder.path), "nimbus": seeds[0]})
        else:
            print_text(f"flows       {editor.folder.path}")
            print_text(f"nimbus      {', '.join(seeds)}" + "     (started now; Ctrl-C stops it too)" * bool(cluster))
            print_text(f"web UI      {page}")
        if not cluster and not _answers(config, seeds):
            print_note(NO_NIMBUS.format(", ".join(seeds)))
        while True:
            for end in cluster.tend(wait_s=1.0) if cluster else ():
                report_end(end, as_json)
            threading.Event().wait(0.0 if cluster else 60.0)


def _has_default_nimbus(config: Config) -> bool:
    """Whether a Nimbus listens at the default address. A port of one's own asks for a new cluster."""
    return "nimbus.port" not in config.explicit and _answers(config)


def _answers(config: Config, seeds: tuple[str, ...] = ()) -> bool:
    from rainband.records.requests import GetCluster

    impatient = config.layer(config.plain(), {"nimbus.client.timeout.secs": ANSWER_S})
    with contextlib.suppress(ClusterUnavailable), contextlib.closing(options.control_of(impatient, seeds)) as control:
        control.call(GetCluster())
        return True
    return False
