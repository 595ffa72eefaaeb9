"""`rainband config`: every setting with its current value and its meaning."""

from __future__ import annotations

import click

from rainband.cli import options
from rainband.cli.text.output import print_json, print_text
from rainband.errors import UsageError, did_you_mean


@click.command("config")
@click.argument("key", required=False)
@options.settings_options
@options.json_option
@options.traceback_option
def config_command(key: str | None, config_file: str | None, settings: tuple[str, ...], as_json: bool) -> None:
    """Show every setting, or only KEY, with its current value, default, limits and description.

    In order of precedence, a setting comes from -c KEY=VALUE, its RAINBAND_ variable, --config FILE, or the program.
    """
    from rainband.core.config.masking import masked
    from rainband.core.config.options import OPTIONS
    from rainband.core.config.settings import Config

    if key is not None and key not in OPTIONS:
        raise UsageError(f"there is no setting {key!r}", did_you_mean(key, OPTIONS) or "See: rainband config")
    explicit = options.load_settings(config_file, settings)
    now = Config.layer(explicit)
    for name, option in OPTIONS.items():
        if key not in (None, name):
            continue
        value = masked(now[name])
        if as_json:
            print_json({"key": name, "value": value, "default": option.default, "set": name in explicit,
            "scope": option.scope,
                    "variable": option.env, "allowed": option.allowed(), "meaning": option.doc})  # fmt: skip
        else:
            star = "*" if name in explicit else " "
            print_text(f"{star} {name} = {_plain(value)}\n      {option.doc}; {option.allowed()} ({option.scope})")


def _plain(value: object) -> str:
    return ", ".join(map(str, value)) if isinstance(value, tuple) else "none" if value is None else str(value)
