"""The error for an optional library that is missing.

Libraries that few jobs need are extras, imported when used. SQLAlchemy is not one, because the demo must run after a
plain install.
"""

from __future__ import annotations

import shlex

from rainband.errors import UsageError


def missing_extra(who: str, package: str, extra: str) -> UsageError:
    """The error to raise when `who` cannot import `package`, which belongs to rainband's extra `extra`.

    The hint names the extra's packages. `rainband[extra]` may send an installer to PyPI, where rainband is not.
    """
    packages = shlex.join(requirements_of(extra) or [package])
    return UsageError(f"{who} needs {package}, of the extra '{extra}'", f"Run: pip install {packages}")


def requirements_of(extra: str | None) -> list[str]:
    """What an extra requires, or with None what rainband itself does."""
    from importlib.metadata import PackageNotFoundError, requires  # slow to import

    try:
        declared = [line.partition(";") for line in requires("rainband") or ()]
    except PackageNotFoundError:  # a checkout that was not installed
        return []
    if extra is None:
        return [package for package, _, marker in declared if not marker]
    return [package.strip() for package, _, marker in declared if f'extra == "{extra}"' in marker]


def list_optional_requirements() -> set[str]:
    """Return what any of the extras requires."""
    from importlib.metadata import PackageNotFoundError, metadata  # slow to import

    try:
        extras = metadata("rainband").get_all("Provides-Extra") or ()
    except PackageNotFoundError:
        return set()
    return {requirement for extra in extras for requirement in requirements_of(extra)}
