"""The sources of lakes.zip, in the manner of sources_job.py. The tables have relative paths, so that they can move."""

import os
import shutil
from contextlib import chdir, closing, contextmanager
from functools import partial

import pyarrow
import sources_job
from deltalake import write_deltalake
from pyiceberg.catalog.sql import SqlCatalog
from sources_job import FIRST

from rainband.sources import DeltaSpout, IcebergSpout

CATALOG = {"uri": "sqlite:///catalog.db", "warehouse": "warehouse"}
FOLLOWING = {"outputs": ["n"], "follow": True, "poll_s": 0.1}


def table_of(numbers):
    return pyarrow.table({"n": list(numbers)})


@contextmanager
def delta():
    def send(numbers):
        write_deltalake("delta", table_of(numbers), mode="append")

    if not os.path.exists("delta"):
        send(FIRST[:2])
        send(FIRST[2:])
    spout = DeltaSpout("delta", **FOLLOWING)
    # The spout has made its path absolute, and so would take the unpacked sample for another table.
    source = spout._lake_source
    source.name = "delta"
    source.connect = partial(source.connect.func, "delta")
    yield spout, send, ""


@contextmanager
def iceberg():
    def send(numbers):
        catalog.load_table("sample.numbers").append(table_of(numbers))

    with closing(SqlCatalog("default", **CATALOG)) as catalog:
        if not catalog.list_namespaces():
            catalog.create_namespace("sample")
            catalog.create_table("sample.numbers", table_of(FIRST).schema)
            send(FIRST[:2])
            send(FIRST[2:])
        yield IcebergSpout("sample.numbers", settings=CATALOG, **FOLLOWING), send, ""


def write_samples(work, target):
    (folder := work / "sample").mkdir()
    with chdir(folder):
        for source in delta, iceberg:
            sources_job.write_sample(source)
        shutil.make_archive(str(target / "lakes"), "zip", folder)
