"""A stream of Amazon Kinesis, and the calls to it."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from importlib.util import find_spec
from typing import Any

from rainband import TopologyContext, UsageError
from rainband.connectors.addresses import TIMEOUT_S
from rainband.connectors.aws import check_endpoint, read_access_key
from rainband.errors.extras import missing_extra

STREAM = re.compile(r"(?:arn:aws[\w-]*:kinesis:(?P<region>[\w-]+):\d{12}:stream/)?[\w.-]{1,128}", re.ASCII)
THROTTLED = {"ProvisionedThroughputExceededException", "KMSThrottlingException", "LimitExceededException"}
PASSING = {*THROTTLED, "ExpiredIteratorException", "ResourceNotFoundException", ""}
DATE_LAG_S = 2.0  # the date of an answer is cut to whole seconds, and a server may keep it for another


def wall_time() -> float:
    return datetime.now(UTC).timestamp()


class KinesisError(ConnectionError):
    """`code` is the name of Amazon's error, if there was an answer."""

    code = ""


class KinesisStream:
    """For the connector `who`. It connects at the first call, and again after a failure. Raises UsageError."""

    def __init__(self, who: str, stream: str, region: str, endpoint: str, secret: str) -> None:
        if not (found := STREAM.fullmatch(stream)):
            raise UsageError(f"{who}: stream is {stream!r:.80}", "Use the name or the ARN of a stream")
        check_endpoint(who, endpoint)
        self.who = who
        self.name = stream
        self.address = {"StreamARN" if found["region"] else "StreamName": stream}
        self.region = region or found["region"] or ""
        self.endpoint = endpoint
        self.secret = secret
        self.client: Any = None
        self.offset_s = 0.0  # what this host's clock lacks of the server's, as far as the answers have shown

    def now(self) -> float:
        """By the clock that stamps the records."""
        return wall_time() + self.offset_s

    @property
    def arn_if_known(self) -> dict[str, str]:
        """For calls with a token or an iterator, which must come without a name."""
        return self.address if "StreamARN" in self.address else {}

    def prepare(self, context: TopologyContext) -> None:
        """Raises UsageError if the client library or the secret is missing on this host."""
        if find_spec("boto3") is None:
            raise missing_extra(self.who, "boto3", "kinesis")
        self.context = context
        read_access_key(self.who, context, self.secret)

    def call(self, operation: str, **arguments: Any) -> Any:
        """Raises KinesisError."""
        from botocore.exceptions import BotoCoreError, ClientError

        try:
            self.client = self.client or self._connected()
            asked_at = wall_time()
            answer = getattr(self.client, operation)(**arguments)
            if date := answer["ResponseMetadata"]["HTTPHeaders"].get("date"):
                there = parsedate_to_datetime(date).timestamp()
                self.offset_s = min(max(self.offset_s, there - wall_time()), there + DATE_LAG_S - asked_at)
            return answer
        except (BotoCoreError, ClientError) as error:
            # The further lines about a wrong signature quote the request, with its session token.
            failure = KinesisError(f"the Kinesis stream {self.name}: {str(error).strip().splitlines()[0]}")
            failure.code = error.response["Error"].get("Code", "") if isinstance(error, ClientError) else ""
        if failure.code not in PASSING:
            self.close()  # so that changed keys count
        raise failure

    def describe(self) -> dict[str, Any]:
        summary: dict[str, Any] = self.call("describe_stream_summary", **self.address)["StreamDescriptionSummary"]
        return summary

    def close(self) -> None:
        client, self.client = self.client, None
        if client is not None:
            client.close()

    def _connected(self) -> Any:
        import boto3
        from botocore.config import Config

        # The callers repeat requests themselves, and so can show why they wait.
        config = Config(connect_timeout=TIMEOUT_S, read_timeout=TIMEOUT_S, retries={"total_max_attempts": 1})
        where = {"region_name": self.region or None, "endpoint_url": self.endpoint or None}
        keys = read_access_key(self.who, self.context, self.secret)
        return boto3.Session().client("kinesis", config=config, **where, **keys)
