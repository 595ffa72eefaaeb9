"""The sets of finished transactions that positions store. Pure.

A GTID is a pair: all its text up to the last number, and that number. For example, ("0-1-", 7) in MariaDB.
"""

from __future__ import annotations

import struct
from uuid import UUID

Gtid = tuple[str, int]


class MySqlGtids:
    """A set such as `UUID:1-5:7:nightly:1-3`. `ranges` has the first and last numbers of each prefix, in order."""

    def __init__(self, text: str) -> None:
        self.ranges: dict[str, list[list[int]]] = {}
        for entry in filter(None, map(str.strip, text.split(","))):
            server, *parts = entry.split(":")
            prefix = f"{server}:"
            for part in parts:
                if part[0].isdigit():
                    first, _, last = part.partition("-")
                    self.ranges.setdefault(prefix, []).append([int(first), int(last or first)])
                else:
                    prefix = f"{server}:{part}:"

    def __str__(self) -> str:
        entries = [(prefix, [f"{first}-{last}" for first, last in ranges]) for prefix, ranges in self.ranges.items()]
        return ",".join([prefix + ":".join(ranges) for prefix, ranges in entries if ranges])

    def add(self, gtid: Gtid) -> None:
        prefix, number = gtid
        ranges = self.ranges.setdefault(prefix, [])
        if ranges and ranges[-1][1] + 1 == number:
            ranges[-1][1] = number
            return
        merged: list[list[int]] = []
        for first, last in sorted([*ranges, [number, number]]):
            if merged and merged[-1][1] + 1 >= first:
                merged[-1][1] = max(merged[-1][1], last)
            else:
                merged.append([first, last])
        self.ranges[prefix] = merged

    def highest(self) -> Gtid | None:
        gtids = [(prefix, ranges[-1][1]) for prefix, ranges in self.ranges.items()]
        return max(gtids, key=lambda gtid: gtid[1], default=None)

    def without(self, gtid: Gtid) -> str:
        """The text of the set from which the server sends `gtid` again."""
        prefix, number = gtid
        rest = MySqlGtids(str(self))
        below = [[first, min(last, number - 1)] for first, last in self.ranges[prefix] if first < number]
        above = [[max(first, number + 1), last] for first, last in self.ranges[prefix] if last > number]
        rest.ranges[prefix] = below + above
        return str(rest)

    def encode(self) -> bytes:
        """The set as COM_BINLOG_DUMP_GTID takes it. Servers before MySQL 8.3 do not know the format with tags."""
        has_tags = any(prefix.count(":") > 1 for prefix in self.ranges)
        data = struct.pack("<Q", 1 << 56 | len(self.ranges) << 8 | 1 if has_tags else len(self.ranges))
        for prefix, ranges in sorted(self.ranges.items()):
            server, tag, *_ = prefix.split(":")
            data += UUID(server).bytes
            if has_tags:
                data += bytes([len(tag) << 1]) + tag.encode()
            data += struct.pack("<Q", len(ranges))
            data += b"".join([struct.pack("<QQ", first, last + 1) for first, last in ranges])
        return data


class MariaDbGtids:
    """A position such as `0-1-7,5-2-30`. `last` has the newest GTID of each replication domain."""

    def __init__(self, text: str) -> None:
        self.last: dict[str, Gtid] = {}
        for entry in filter(None, text.split(",")):
            prefix, _, number = entry.rpartition("-")
            self.add((f"{prefix}-", int(number)))

    def __str__(self) -> str:
        return ",".join([f"{prefix}{number}" for prefix, number in self.last.values() if number])

    def add(self, gtid: Gtid) -> None:
        self.last[gtid[0].partition("-")[0]] = gtid

    def highest(self) -> Gtid | None:
        return max(self.last.values(), key=lambda gtid: gtid[1], default=None)

    def without(self, gtid: Gtid) -> str:
        """The text of the position from which the server sends `gtid` again."""
        rest = MariaDbGtids(str(self))
        rest.add((gtid[0], gtid[1] - 1))
        return str(rest)

    def includes(self, other: MariaDbGtids) -> bool:
        return all(self.last.get(domain, ("", 0))[1] >= number for domain, (_, number) in other.last.items())
