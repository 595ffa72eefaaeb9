"""Starts the DRPC server of a local run whose topology serves functions."""

from __future__ import annotations

import json
from contextlib import ExitStack, suppress

from rainband.cli import options
from rainband.cli.local.local_options import LocalOptions
from rainband.cli.text.output import print_note
from rainband.cli.text.served import describe_functions, list_urls
from rainband.core.config.settings import Config
from rainband.drpc.client import Server
from rainband.drpc.embedded import SERVERS, take_named_address, take_usual_address
from rainband.errors import NotAllowed
from rainband.messaging.keys import cluster_keys
from rainband.topology.plan import Plan


def serve_functions(stack: ExitStack, plan: Plan, local: LocalOptions) -> dict[str, object]:
    """Serve until `stack` is closed, and print the URLs. Returns the settings that the topology needs for that."""
    config = Config.layer(options.load_config(local.config_file, local.settings).plain(), plan.config)
    if config["keys.dir"]:  # for a server that runs elsewhere with this key
        with suppress(NotAllowed):
            cluster_keys(config["keys.dir"]).use_for_calls()
    is_named = SERVERS in config.explicit
    server = take_named_address(config) if is_named else take_usual_address(config)
    token = "" if server is None else stack.enter_context(server).create_token()
    addresses = config[SERVERS] if is_named or server is None else [server.address]
    urls = list_urls(plan, [Server.at(address, None).url for address in addresses])
    if local.as_json:
        print_note(json.dumps({"functions": urls, "token": token}))
    else:
        for line in describe_functions(plan, urls, token):
            print_note(line)
        print_note("it serves until Ctrl-C, even after its input has ended")
    return {SERVERS: list(addresses)}
