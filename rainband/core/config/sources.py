"""Reads settings from outside the program: a TOML or YAML file, the environment, and the command line."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any

from rainband.core.config import storm
from rainband.core.config.options import APP, OPTIONS, Option
from rainband.core.config.settings import APP_DEPTH_MAX, Config, validated
from rainband.core.config.text import decode_text
from rainband.errors import InvalidConfig, UsageError, closest

FILE_BYTES_MAX = 1 << 20
ENV_PREFIX = "RAINBAND_"
# Kubernetes sets these in every pod for each Service of its namespace, such as rainband-ui.
SERVICE_LINK = re.compile(r"\w+_(SERVICE_(HOST|PORT\w*)=|PORT_\d+_(TCP|UDP|SCTP)\w*=|PORT=(tcp|udp|sctp)://)")
TRUTHS = {"true": True, "yes": True, "on": True, "1": True, "false": False, "no": False, "off": False, "0": False}


def read_settings(path: Path | None, env: Mapping[str, str], flags: Mapping[str, object]) -> dict[str, Any]:
    """Read and check all settings from outside. `flags` override RAINBAND_* in `env`, which override the file `path`.

    Strings are converted to the type of their setting. `app.NAME` sets one of the user's own. Raises InvalidConfig.
    """
    try:
        layers = [
            _from_file(path) if path is not None else {},
            _from_env(env),
            validated(_typed(flags), where="command line"),
        ]
        return storm.with_ports(Config.layer(*layers).plain())
    except RecursionError:
        raise InvalidConfig("a setting is nested too deeply", f"The limit is {APP_DEPTH_MAX} levels") from None


def from_json(key: str, text: str) -> object:
    """Decode JSON, or return the text itself if it is not JSON. Raises InvalidConfig if it is nested too deeply."""
    try:
        return json.loads(text)
    except ValueError:
        return text
    except RecursionError:
        raise InvalidConfig(f"'{key}' is nested too deeply", f"The limit is {APP_DEPTH_MAX} levels") from None


def expand_home(path: str) -> Path:
    """Replace '~' with the home directory. Raises UsageError if this user has none."""
    try:
        return Path(path).expanduser()
    except RuntimeError:
        fix = "Set HOME, or write an absolute path. To choose where state is kept, set state.dir or use --state"
        raise UsageError(f"cannot resolve {path}: this user has no home directory", fix) from None


def _from_file(path: Path) -> dict[str, Any]:
    values = read_file(path)
    if storm.is_storm_file(values):
        settings, ignored = storm.file_settings(values, str(path))
        values = _typed(settings)
        if ignored:
            _notice(f"note: these settings in {path} are only for Storm, and are ignored: {', '.join(ignored)}")
    return validated(values, where=str(path))


@cache  # a command may read its settings several times
def _notice(text: str) -> None:
    import logging

    logging.getLogger("rainband.config").warning("%s", text)


def _is_storms_mapping(key: str) -> bool:
    return storm.is_only_storms(key) and not any(name.startswith(f"{key}.") for name in OPTIONS)


def _from_env(env: Mapping[str, str]) -> dict[str, Any]:
    """Settings from RAINBAND_* variables. An unknown one raises if it looks like a setting, but not RAINBAND_HOME."""
    names = {option.env: option for option in OPTIONS.values()}
    families = {option.env.split("_")[1] for option in OPTIONS.values()} - {"APP", "STATE", "KEYS"}
    found: dict[str, Any] = {}
    for name, text in env.items():
        if SERVICE_LINK.match(f"{name}={text}"):
            continue
        if name in names:
            found.update(validated(_typed({names[name].name: text}), where=name))
        elif name.startswith(ENV_PREFIX) and name.split("_")[1] in families:
            close = closest(name.removeprefix(ENV_PREFIX).lower().replace("_", "."), list(OPTIONS))
            fix = f"Did you mean '{OPTIONS[close].env}'?" if close else ""
            raise InvalidConfig(f"unknown environment variable {name}", fix)
    return found


def _typed(values: Mapping[str, object]) -> dict[str, object]:
    """Convert strings to the type of their setting. Leave what cannot be converted for `validated` to refuse."""
    return {
        key: _from_text(OPTIONS[key], value) if isinstance(value, str) and key in OPTIONS else value
        for key, value in values.items()
    }


def _from_text(option: Option, text: str) -> object:
    if option.allows_none and text.strip().lower() in ("", "none", "null"):
        return None
    if option.kind == "str":
        return text
    if option.kind == "bool":
        return TRUTHS.get(text.strip().lower(), text)
    if option.kind in ("ints", "strs") and not text.lstrip().startswith("["):
        items = [item.strip() for item in text.split(",") if item.strip()]
        return [int(item) if item.isdecimal() else item for item in items] if option.kind == "ints" else items
    return from_json(option.name, text)


def read_file(path: Path) -> dict[str, object]:
    """Read a TOML (.toml) or YAML (.yaml, .yml) file, whose keys may be flat or nested. Raises InvalidConfig."""
    try:
        size = path.stat().st_size if path.is_file() else -1
        data = path.read_bytes() if 0 <= size <= FILE_BYTES_MAX else b""
    except OSError as error:
        raise InvalidConfig(f"cannot read the config file {path}: {error.strerror}") from None
    if size < 0:
        raise InvalidConfig(f"the config file {path} does not exist")
    if size > FILE_BYTES_MAX:
        raise InvalidConfig(f"the config file {path} has {size:,} bytes, but the limit is {FILE_BYTES_MAX:,}")
    if path.suffix.lower() == ".toml":
        content = _read_toml(data, path)
    elif path.suffix.lower() in (".yaml", ".yml"):
        content = _read_yaml(data, path)
    else:
        raise InvalidConfig(f"the config file {path} must be TOML or YAML", "Use the extension .toml or .yaml")
    if not isinstance(content, dict):
        raise InvalidConfig(f"the config file {path} does not contain a mapping of keys to values")
    flat: dict[str, object] = {}
    _flatten(content, "", flat, path)
    return flat


def _read_toml(data: bytes, path: Path) -> object:
    import tomllib

    try:
        return tomllib.loads(decode_text(data))
    except UnicodeDecodeError as error:
        raise InvalidConfig(f"the config file {path} is not valid TOML: {error}", "Save it as UTF-8") from None
    except (ValueError, RecursionError) as error:
        raise InvalidConfig(f"the config file {path} is not valid TOML: {error}") from None


def _read_yaml(data: bytes, path: Path) -> object:
    """Read YAML as plain data. Tags, duplicate keys and aliases are errors. Aliases can make a tiny file huge."""
    import yaml

    class Loader(yaml.SafeLoader):
        def compose_node(self, parent: Any, index: Any) -> Any:
            events: Any = self
            if events.check_event(yaml.events.AliasEvent):
                raise yaml.YAMLError(f"line {events.peek_event().start_mark.line + 1}: aliases are not allowed")
            return super().compose_node(parent, index)

        def construct_mapping(self, node: Any, deep: bool = False) -> Any:
            seen = set()
            for key, _ in node.value:
                if str(key.value) in seen:
                    raise yaml.YAMLError(f"line {key.start_mark.line + 1}: duplicate key '{key.value}'")
                seen.add(str(key.value))
            return super().construct_mapping(node, deep)

    try:
        content = yaml.load(data, Loader)
    except (yaml.YAMLError, ValueError, RecursionError, LookupError, AttributeError, TypeError) as error:
        raise InvalidConfig(f"the config file {path} is not valid YAML: {' '.join(str(error).split())}") from None
    return {} if content is None else content


def _flatten(content: Mapping[Any, object], prefix: str, flat: dict[str, object], path: Path) -> None:
    for name, value in content.items():
        if not isinstance(name, str):
            raise InvalidConfig(f"{path}: the key {name!r} is not a string")
        key = prefix + name
        if isinstance(value, dict) and key != APP and key not in OPTIONS and not _is_storms_mapping(key):
            if key.count(".") > 8:
                raise InvalidConfig(f"unknown config key {key!r} ({path})")
            _flatten(value, key + ".", flat, path)
        elif key in flat:
            raise InvalidConfig(f"duplicate key '{key}' ({path})")
        else:
            flat[key] = value


def encode_settings(settings: Mapping[str, object]) -> bytes:
    """The contents of a file that a child process takes as `-c @FILE`.

    Settings may hold passwords, and every user can read a command line. With `--config`, variables would override them.
    """
    texts = [f"{key}={value if isinstance(value, str) else json.dumps(value)}" for key, value in settings.items()]
    return json.dumps(texts).encode()


def read_encoded_settings(path: Path) -> list[str]:
    """The KEY=VALUE texts in a file of `encode_settings`. Raises UsageError."""
    try:
        texts = json.loads(path.read_bytes())
    except (OSError, ValueError):
        texts = None
    if not isinstance(texts, list):
        raise UsageError(f"cannot read settings from @{path}", "Use -c KEY=VALUE, or --config FILE")
    return [str(text) for text in texts]
