"""The large state files that a local run without a directory moves out of memory."""

import os
import resource
import stat

import pytest

from rainband.local.spilled_files import SpillingStateFiles


@pytest.fixture
def files(monkeypatch):
    monkeypatch.setattr("rainband.local.spilled_files.MEMORY_BYTES", 0)
    monkeypatch.setattr("rainband.local.spilled_files.LARGE_BYTES", 1)
    return SpillingStateFiles()


def test_they_leave_most_file_descriptors_to_the_topology(files, monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda kind: (256, resource.RLIM_INFINITY))  # as on macOS
    for number in range(100):
        files.write(f"piece-{number}", b"%d" % number)
    assert len(files.spilled) == 64
    assert [int(files.read(f"piece-{number}")) for number in range(100)] == list(range(100))


def test_a_file_is_private_has_no_name_and_ends_with_its_checkpoint(files):
    files.write("piece", b"rows")
    descriptor = files.spilled["piece"].descriptor
    status = os.fstat(descriptor)
    assert (stat.S_IMODE(status.st_mode), status.st_nlink) == (0o600, 0)
    files.keep_only("", frozenset())
    with pytest.raises(OSError, match="Bad file descriptor"):
        os.fstat(descriptor)
