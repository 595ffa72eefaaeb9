"""`python on_rainband.py API`: runs the jobs of `as_streams.py`, or with "sql" those in `sql/`, by `rainband local`."""

import atexit
import sys
from contextlib import suppress
from importlib import import_module
from pathlib import Path

from as_streams import JOBS
from serving import serve

from rainband.__main__ import main

HERE = Path(__file__).parent
IS_SQL = sys.argv[1] == "sql"
IMPORTS = "imports"  # the file in which a run lists those of the PRELOADED packages
PRELOADED = ("rainband", "numpy", "pandas", "pyarrow")


def run(job: str, interval_s: float) -> None:
    program = [f"{HERE}/sql/{job}.sql"] if IS_SQL else [f"{HERE}/as_streams.py:topology", "--", job]
    sys.argv = ["rainband", "local", "-c", f"topology.checkpoint.interval.secs={interval_s}", *program]
    del sys.modules["as_streams"]  # the command imports it itself
    atexit.register(list_imports)
    main()


def list_imports() -> None:
    Path(IMPORTS).write_text("\n".join(name for name in sys.modules if name.partition(".")[0] in PRELOADED))


def import_listed(folder: Path) -> None:
    """rainband imports much on demand. Later runs need not do that again."""
    if (folder / IMPORTS).exists():
        for name in (folder / IMPORTS).read_text().split():
            with suppress(ImportError):  # a name that its package has made up
                import_module(name)


if __name__ == "__main__":
    serve([script.stem for script in HERE.glob("sql/*.sql")] if IS_SQL else JOBS, run, import_listed)
