"""moto's Kinesis on loopback, corrected where it departs from Amazon's documentation, and with faults on demand.

In moto, a split or merge moves the old records into the new shards, a closed shard still takes records and never ends,
an iterator lasts for ever and even outlives its stream, and PutRecords never fails in part. The corrections follow
botocore's service model, botocore/data/kinesis/2013-12-02/service-2.json.
"""

import json
from collections import OrderedDict
from contextlib import closing, contextmanager
from hashlib import md5
from threading import RLock
from uuid import uuid4

import boto3
import pytest
from moto.core.exceptions import ServiceException
from moto.kinesis import models
from moto.server import ThreadedMotoServer

from kit.notes import Note
from rainband.sources import KinesisSpout

REGION = "eu-west-1"
KEYS = {"aws_access_key_id": "dummy", "aws_secret_access_key": "s3cret"}
SECRETS = {"aws": "".join([f"{name}={value}\n" for name, value in KEYS.items()])}
THROTTLED = "ProvisionedThroughputExceededException"


def error(code, message="as ordered"):
    return type(code, (ServiceException,), {"code": code})(code, message)


class Kinesis:
    """`read_errors` are the codes of the next GetRecords. `refuses(record)` lets a record of PutRecords fail."""

    def __init__(self):
        self.port = 0
        self.reset()
        self.start()
        self.endpoint = f"http://127.0.0.1:{self.port}"
        self.where = {"region": REGION, "endpoint": self.endpoint, "secret": "aws"}
        self.client = boto3.Session().client("kinesis", REGION, endpoint_url=self.endpoint, **KEYS)

    def reset(self):
        self.read_errors, self.refuses, self.requests = [], lambda record: False, []

    def start(self):
        self.server = ThreadedMotoServer("127.0.0.1", self.port, verbose=False)
        self.server.start()
        self.port = self.server.get_host_and_port()[1]

    def kill(self):
        self.server.stop()
        self.server._server.server_close()

    def close(self):
        self.client.close()
        self.kill()

    def create(self, shards=1, name=""):
        name = name or f"s{uuid4().hex[:8]}"
        self.client.create_stream(StreamName=name, ShardCount=shards)
        return name

    def stream(self, name):
        return models.kinesis_backends["123456789012"][REGION].streams[name]

    def send(self, name, rows, keys=7):
        for number, text in rows:
            data = json.dumps({"id": number, "text": text}).encode()
            self.stream(name).put_record(f"key {number % keys if isinstance(number, int) else 0}", "", data)

    def open_shards(self, name):
        shards = [shard for shard in self.stream(name).shards.values() if shard.is_open]
        return sorted(shards, key=lambda shard: shard.starting_hash)

    def split(self, name, index=0):
        shard = self.open_shards(name)[index]
        middle = str((shard.starting_hash + shard.ending_hash) // 2)
        self.client.split_shard(StreamName=name, ShardToSplit=shard.shard_id, NewStartingHashKey=middle)

    def merge(self, name, index=0):
        one, other = [shard.shard_id for shard in self.open_shards(name)[index : index + 2]]
        self.client.merge_shards(StreamName=name, ShardToMerge=one, AdjacentShardToMerge=other)

    def records(self, name):
        return [record for shard in self.stream(name).shards.values() for record in list(shard.records.values())]

    def rows(self, name):
        return [tuple(json.loads(record.data).values()) for record in self.records(name)]


def spout_of(kinesis, name, **how):
    return KinesisSpout(name, of=Note, poll_s=0.25, **kinesis.where, **how)


def by_key(rows):
    return [[row for row in rows if row[0] % 7 == key] for key in range(7)]


def keeping_records(reshard):
    def corrected(stream, *arguments):
        kept = {shard: shard.records for shard in stream.shards.values()}
        hidden = [shard for shard in kept if shard.shard_id in arguments]
        for shard in hidden:
            shard.records = OrderedDict()
        reshard(stream, *arguments)
        for shard in hidden:
            shard.records = kept[shard]

    return corrected


def put_record(stream, partition_key, explicit_hash_key, data):
    assert 0 < len(partition_key) <= 256
    place = int(md5(partition_key.encode(), usedforsecurity=False).hexdigest(), 16)
    shards = [shard for shard in stream.shards.values() if shard.is_open]
    (shard,) = [shard for shard in shards if shard.starting_hash <= place <= shard.ending_hash]
    return shard.put_record(partition_key, data, explicit_hash_key), shard.shard_id


def one_at_a_time(lock, method):
    def locked(*arguments, **named):
        with lock:
            return method(*arguments, **named)

    return locked


@contextmanager
def serving_kinesis():
    backend, lock = models.KinesisBackend, RLock()
    new_iterator, get_records, put_records = backend.get_shard_iterator, backend.get_records, backend.put_records

    def get_shard_iterator(self, stream_arn, stream_name, *arguments, **named):
        stream = self.describe_stream(stream_arn, stream_name)
        return f"{stream.creation_datetime}|{new_iterator(self, None, stream.stream_name, *arguments, **named)}"

    def read(self, stream_arn, iterator, limit):
        if kinesis.read_errors:
            raise error(kinesis.read_errors.pop(0))
        created, iterator = iterator.split("|")
        name, shard_id, _ = models.decompose_shard_iterator(iterator)
        stream = self.describe_stream(None, name)
        if created != str(stream.creation_datetime) or shard_id not in stream.shards:
            raise error("ResourceNotFoundException")
        following, records, behind_ms = get_records(self, None, iterator, limit or 10_000)
        return f"{created}|{following}" if records or stream.shards[shard_id].is_open else None, records, behind_ms

    def put(self, stream_arn, stream_name, records):
        kinesis.requests.append(records)
        refused = list(map(kinesis.refuses, records))
        taken = [record for record, is_refused in zip(records, refused, strict=True) if not is_refused]
        results = put_records(self, stream_arn, stream_name, taken[::-1])["Records"]  # it promises no order
        failure = {"ErrorCode": THROTTLED, "ErrorMessage": "Rate exceeded for shard"}
        return {"FailedRecordCount": sum(refused), "Records": [failure if one else results.pop() for one in refused]}

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        for owner, name, method in [
            (models.Stream, "split_shard", keeping_records(models.Stream.split_shard)),
            (models.Stream, "merge_shards", keeping_records(models.Stream.merge_shards)),
            (models.Stream, "put_record", put_record),
            (backend, "get_shard_iterator", get_shard_iterator),
            (backend, "get_records", read),
            (backend, "put_records", put),
            (backend, "list_shards", backend.list_shards),
            (backend, "_send_stream_metrics", lambda *_, **__: None),
        ]:
            patch.setattr(owner, name, one_at_a_time(lock, method))
        with closing(Kinesis()) as kinesis:
            yield kinesis
