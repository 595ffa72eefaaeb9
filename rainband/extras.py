"""The error for an optional library that is missing."""

from __future__ import annotations

import shlex

from rainband.errors import UsageError


def missing_extra(who: str, package: str, extra: str) -> UsageError:
    """The error to raise when `who` cannot import `package`, which belongs to rainband's extra `extra`.

    The hint names the extra's packages. `rainband[extra]` may send an installer to PyPI, where rainband is not.
    """
    packages = shlex.join(_requirements(extra) or [package])
    return UsageError(f"{who} needs {package}, of the extra '{extra}'", f"Run: pip install {packages}")


def _requirements(extra: str) -> list[str]:
    from importlib.metadata import PackageNotFoundError, requires  # slow to import

    try:
        declared = [line.partition(";") for line in requires("rainband") or ()]
    except PackageNotFoundError:  # a checkout that was not installed
        return []
    return [package.strip() for package, _, marker in declared if f'extra == "{extra}"' in marker]
