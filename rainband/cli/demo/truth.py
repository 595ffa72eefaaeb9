"""Checks the counts of the demo without rainband: python truth.py DIRECTORY [FILE...]

Counts the words of every .py file of the standard library (or of the given files) in one plain loop, reads the counts
that the topology wrote to DIRECTORY/counts.db, and prints one JSON line. `lost` is the sum of missing counts over all
words, and `surplus` the sum of excess counts.
"""

import json
import os
import sqlite3
import sys
import sysconfig
from collections import Counter


def library() -> list[str]:
    """List the files of the standard library, independently of the spout, to notice if it misses some."""
    found = []
    for folder, inner, names in os.walk(sysconfig.get_path("stdlib")):
        inner[:] = [name for name in inner if name not in ("site-packages", "dist-packages")]
        found += [os.path.join(folder, name) for name in names if name.endswith(".py")]
    return [path for path in found if os.path.isfile(path)]


def written(directory: str) -> Counter[str]:
    """The counts of the topology."""
    database = sqlite3.connect(os.path.join(directory, "counts.db"))
    counts = Counter(dict(database.execute("SELECT word, n FROM counts")))
    database.close()
    return counts


def main() -> None:
    """Count, compare, and print the result."""
    files = sys.argv[2:] or library()
    truth: Counter[str] = Counter()
    lines = 0
    for path in files:
        with open(path, encoding="utf-8-sig", errors="replace", newline="\n") as source:
            for line in source:
                lines += 1
                truth.update(line.split())
    counts = written(sys.argv[1])
    words = {word for word, _ in truth.items() ^ counts.items()}  # whose counts differ
    result = {
        "files": len(files),
        "lines": lines,
        "words": truth.total(),
        "distinct": len(truth),
        "equal": not words,
        "lost": sum(max(0, truth[word] - counts[word]) for word in words),
        "surplus": sum(max(0, counts[word] - truth[word]) for word in words),
    }
    sys.stdout.write(json.dumps(result) + "\n")


if __name__ == "__main__":
    main()
