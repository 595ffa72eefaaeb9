"""Tables of Iceberg and Delta Lake for tests. Polars reads their rows, as another reader would."""

import shutil
import subprocess
import sys
import warnings
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path
from uuid import uuid4

import httpx
import polars
import pyarrow as arrow
import pytest
from deltalake import DeltaTable, Schema, write_deltalake
from deltalake.exceptions import TableNotFoundError
from pyiceberg.exceptions import NoSuchTableError
from pyiceberg.io.pyarrow import _dataframe_to_data_files
from pyiceberg.table.snapshots import Operation, Summary
from servers import free_port
from servers.daemon import wait_for_port

from kit.sinks import tuples
from rainband import Batch, FailTuple, ReliableSpout, TopologyBuilder, TopologyContext, Tuple
from rainband.connectors.lake.iceberg_catalog import open_catalog
from rainband.sinks import DeltaSink, IcebergSink
from rainband.sources import DeltaSpout, IcebergSpout

POLL_S = 0.001
MOTO = """
import sys
from moto.server import ThreadedMotoServer

while True:
    (server := ThreadedMotoServer("127.0.0.1", int(sys.argv[1]))).start()
    input()
    server.stop()
    input()
"""


class Bucket:
    """A mock of S3 on loopback, in a process of its own. With the region given, no library asks Amazon for it."""

    name = "lake"

    def __init__(self, folder):
        self.port, self.log = free_port(), folder / "moto.log"
        self.endpoint = f"http://127.0.0.1:{self.port}"
        self.options = {
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_ACCESS_KEY_ID": "key",
            "AWS_SECRET_ACCESS_KEY": "s3cret",
            "AWS_REGION": "us-east-1",
            "AWS_ALLOW_HTTP": "true",
        }
        self.properties = {
            "s3.endpoint": self.endpoint,
            "s3.access-key-id": "key",
            "s3.secret-access-key": "s3cret",
            "s3.region": "us-east-1",
        }
        with self.log.open("wb") as file:
            argv = [sys.executable, "-c", MOTO, str(self.port)]
            self.process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=file, stderr=file, bufsize=0)
        wait_for_port(self.port, self.process, self.log)
        httpx.put(f"{self.endpoint}/lake", timeout=60, trust_env=False).raise_for_status()

    @contextmanager
    def outage(self):
        """It refuses connections, and keeps its objects."""
        self.process.stdin.write(b"stop\n")
        yield
        self.process.stdin.write(b"start\n")
        wait_for_port(self.port, self.process, self.log)

    def close(self):
        self.process.kill()
        self.process.communicate()


@contextmanager
def serving_bucket(folder):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        with closing(Bucket(folder)) as bucket:
            for name, value in bucket.options.items():
                patch.setenv(name, value)
            yield bucket


def to_table(rows, schema):
    return arrow.Table.from_pylist([dict(zip(schema.names, row, strict=True)) for row in rows], schema)


class Lake:
    """`options` name the table in SQL."""

    def __init__(self, folder, bucket=None):
        self.folder, self.bucket = Path(folder), bucket
        self.place = f"s3://{bucket.name}/{uuid4().hex}" if bucket else f"{folder}/lake"

    def rows(self, *columns):
        frame = self.frame()
        return [] if frame is None else sorted((frame.select(columns) if columns else frame).rows(), key=repr)

    def staged(self):
        return sorted(path.name for path in self.folder.glob("lake/**/.staged/.*"))


class Iceberg(Lake):
    name = "iceberg"

    @property
    def url(self):
        return f"sqlite:///{self.folder}/catalog.db"

    @property
    def options(self):
        return f"connector = 'iceberg', table = 'shop.orders', url = '{self.url}', warehouse = '{self.place}'"

    def sink(self, **options):
        given = {"settings": self.bucket and self.bucket.properties} | options
        return IcebergSink("shop.orders", url=self.url, warehouse=self.place, **given)

    def catalog(self):
        settings = self.bucket.properties if self.bucket else {}
        return open_catalog("default", {"uri": self.url, "warehouse": self.place, **settings})

    def table(self):
        with self.catalog() as catalog:
            return catalog.load_table("shop.orders")

    def spout(self, **options):
        given = {"settings": self.bucket and self.bucket.properties, "poll_s": POLL_S} | options
        return IcebergSpout("shop.orders", url=self.url, **given)

    def create(self, schema, partition_by=(), **properties):
        with self.catalog() as catalog:
            catalog.create_namespace_if_not_exists("shop")
            with catalog.create_table("shop.orders", schema, properties=properties).update_spec() as spec:
                for column in partition_by:
                    spec.add_identity(column)

    @contextmanager
    def changing(self):
        with self.catalog() as catalog:
            yield catalog.load_table("shop.orders")

    def append(self, *rows):
        with self.changing() as table:
            table.append(to_table(rows, table.schema().as_arrow()))

    def overwrite(self, *rows):
        with self.changing() as table:
            self._rewrite(table, to_table(rows, table.schema().as_arrow()), Operation.OVERWRITE)

    def compact(self):
        with self.changing() as table:
            self._rewrite(table, table.scan().to_arrow(), Operation.REPLACE)

    def _rewrite(self, table, rows, operation):
        """One snapshot replaces all files, as in Spark. PyIceberg cannot compact, and overwrites in two."""
        transaction = table.transaction()
        with transaction.update_snapshot().overwrite() as update:
            for task in table.scan().plan_files():
                update.delete_data_file(task.file)
            for file in _dataframe_to_data_files(table.metadata, rows, table.io):
                update.append_data_file(file)
        added, *others = transaction._updates
        summary = Summary(operation, **added.snapshot.summary.additional_properties)
        added = added.model_copy(update={"snapshot": added.snapshot.model_copy(update={"summary": summary})})
        table._do_commit((added, *others), transaction._requirements)

    def delete(self, condition):
        with self.changing() as table:
            table.delete(condition)

    def add_column(self, name, kind):
        with self.changing() as table:
            table.update_schema().union_by_name(arrow.schema({name: kind})).commit()

    def forget_history(self):
        with self.changing() as table:
            old = [each.snapshot_id for each in table.snapshots() if each != table.current_snapshot()]
            table.maintenance.expire_snapshots().by_ids(old).commit()

    def frame(self):
        try:
            table = self.table()
        except NoSuchTableError:
            return None
        with warnings.catch_warnings(action="ignore", category=polars.exceptions.PerformanceWarning):
            return polars.scan_iceberg(table, storage_options=self.bucket and self.bucket.properties).collect()

    def files(self):
        return [task.file.file_path for task in self.table().scan().plan_files()]

    def version(self):
        return self.table().current_snapshot().snapshot_id

    def roll_back(self, version):
        self.table().manage_snapshots().rollback_to_snapshot(version).commit()

    def drop(self):
        with self.catalog() as catalog:
            catalog.drop_table("shop.orders")

    def maintain(self):
        """Another writer rewrites all files, and all older snapshots expire."""
        table = self.table()
        table.overwrite(table.scan().to_arrow())
        self.forget_history()


class Delta(Lake):
    name = "delta"

    @property
    def options(self):
        return f"connector = 'delta', path = '{self.place}'"

    def sink(self, **options):
        return DeltaSink(self.place, **{"settings": self.bucket and self.bucket.options} | options)

    def table(self):
        return DeltaTable(self.place, storage_options=self.bucket and self.bucket.options)

    def spout(self, **options):
        return DeltaSpout(self.place, **{"settings": self.bucket and self.bucket.options, "poll_s": POLL_S} | options)

    def create(self, schema, partition_by=(), **properties):
        DeltaTable.create(
            self.place,
            schema,
            partition_by=list(partition_by),
            configuration=properties,
            storage_options=self.bucket and self.bucket.options,
        )

    def append(self, *rows, mode="append"):
        table = self.table()
        write_deltalake(table, to_table(rows, arrow.schema(table.schema().to_arrow())), mode=mode)

    def overwrite(self, *rows):
        self.append(*rows, mode="overwrite")

    def compact(self):
        self.table().optimize.compact()

    def delete(self, condition):
        self.table().delete(condition)

    def add_column(self, name, kind):
        self.table().alter.add_columns(Schema.from_arrow(arrow.schema({name: kind})).fields)

    def forget_history(self):
        self.table().vacuum(0, dry_run=False, enforce_retention_duration=False)

    def frame(self):
        try:
            table = self.table()
        except TableNotFoundError:
            return None
        return polars.read_delta(table, storage_options=self.bucket and self.bucket.options)

    def files(self):
        return self.table().file_uris()

    def version(self):
        return self.table().version()

    def roll_back(self, version):
        self.table().restore(version)

    def drop(self):
        shutil.rmtree(self.place)

    def maintain(self):
        """The files are compacted, and all of the log before its checkpoint is deleted."""
        table = self.table()
        table.optimize.compact()
        table.vacuum(0, dry_run=False, enforce_retention_duration=False, full=True)
        table.create_checkpoint()
        for path in sorted(Path(self.place).glob("_delta_log/*.json"))[:-1]:
            path.unlink()


class Idle(ReliableSpout):
    outputs = ("id",)

    def next_tuple(self):
        self.finish()


class Task:
    """A task of a sink without the engine. `reports` has its errors and notices."""

    def __init__(self, sink, writer="shop-1-sink-1", *, after=0, is_first_start=False):
        builder = TopologyBuilder("shop")
        builder.set_spout("sink", Idle())
        plan = builder.create_topology().plan
        self.sink, self.writer, self.reports = sink, writer, []
        self.numbers, self.previous = count(after + 1), f"{writer}-{after}" if after else ""
        self.context = TopologyContext(plan, plan.tasks["sink"].start, report_error=self.reports.append)
        self.context.is_first_start = is_first_start
        sink.prepare(self.context)
        sink.publish_staged()

    def write(self, fields, rows):
        """Stage a batch. Returns why rows were refused, by their first value."""
        return self._stage(tuples(fields, rows))

    def commit_dicts(self, *rows):
        """Each row has its own fields."""
        refused = self._stage([Tuple.of(list(row.values()), list(row)) for row in rows])
        self.sink.publish_staged()
        return refused

    def _stage(self, tups):
        batch, refused = Batch(f"{self.writer}-{next(self.numbers)}"), {}
        batch.previous = self.previous
        try:
            self.sink.write(tups, batch)
        except FailTuple as error:
            refused = {tup[0]: error.reasons.get(tup, str(error)) for tup in error.tups}
            if not (rest := [tup for tup in tups if tup not in error.tups]):
                return refused
            self.sink.write(rest, batch)
        self.previous = batch
        return refused

    def commit(self, fields, rows):
        refused = self.write(fields, rows)
        self.sink.publish_staged()
        return refused
