"""Storm and streamparse, as the benchmarks fetch and start them."""

import sys
from pathlib import Path

from kit.needs import missing

sys.path.append(str(Path(__file__).resolve().parents[2]))  # last, so that the rainband under test stays the same

from benchmarks.peers import flux


def fetched():
    """The module that knows where they are."""
    return flux if flux.FLUX_JAR.exists() else missing("there is no Storm")
