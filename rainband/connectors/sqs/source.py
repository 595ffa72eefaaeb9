"""`SqsSpout` reads a queue of Amazon SQS."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Callable, Mapping, Sequence
from typing import Any
from urllib.parse import unquote_plus

from rainband import EventTime, UsageError
from rainband.connectors.addresses import checked_count
from rainband.connectors.sqs.connection import BATCH_MAX, POLL_MAX_S, SqsConnection, SqsError, error_code
from rainband.core.durations import Seconds, in_seconds
from rainband.formats import Format
from rainband.sources.contract import SourceContext
from rainband.sources.leased.queue import LeasedQueue, Message
from rainband.sources.leased.spout import LeasedSpout
from rainband.sources.spout import Model

LEASE_MAX_S = 12 * 3600
STALE = {"ReceiptHandleIsInvalid", "InvalidParameterValue", "MessageNotInflight"}


class SqsSpout(LeasedSpout[Model]):
    """Reads an Amazon SQS `queue` at least once. Each message is deleted after its rows have been processed.

    `queue` is a name, a URL or an ARN. `region` and `endpoint` override boto3's defaults, and `tls` names certificate
    files. `secret` overrides its credentials, and names a secret with the lines `aws_access_key_id=...` and
    `aws_secret_access_key=...`. `unwrap` is "sns" to read the payloads of SNS notifications, or "s3" for one row per
    object in S3 event notifications. `metadata` can add the fields "message_id", "attributes", "group",
    "receive_count" or "timestamp". `outputs`, `of`, `format`, `event_time`, `lease_s` and `in_flight` work as in
    `LeasedSpout`.
    """

    def __init__(
        self,
        queue: str,
        *,
        region: str = "",
        endpoint: str = "",
        secret: str = "",
        unwrap: str = "",
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        lease_s: Seconds = 60,
        in_flight: int = 1000,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        if unwrap not in ("", "sns", "s3"):
            raise UsageError(f"SqsSpout: unwrap is {unwrap!r:.80}", 'Write "sns" or "s3"')
        super().__init__(
            SqsQueue(SqsConnection("SqsSpout", queue, region, endpoint, secret, tls), unwrap),
            outputs=outputs,
            of=of,
            format=format,
            metadata=metadata,
            event_time=event_time,
            lease_s=checked_count("SqsSpout", "lease_s", in_seconds(lease_s), LEASE_MAX_S),
            in_flight=in_flight,
        )


class SqsQueue(LeasedQueue):
    batch_max = BATCH_MAX
    metadata = ("attributes", "group", "receive_count", "timestamp")

    def __init__(self, sqs: SqsConnection, unwrap: str) -> None:
        self.sqs = sqs
        self.unwrap = unwrap
        self.is_ordered = sqs.is_fifo

    def reads_from(self) -> dict[str, str]:
        return {"system": "SQS", "queue": self.sqs.name, "region": self.sqs.region}

    def start(self, context: SourceContext) -> None:
        self.sqs.prepare(context.task)

    def receive(self, limit: int, lease_s: int, wait_s: int) -> list[Message]:
        wanted = {"MessageSystemAttributeNames": ["MessageGroupId"]} if self.is_ordered else {}
        if self.needs_metadata:
            wanted = {"MessageSystemAttributeNames": ["All"], "MessageAttributeNames": ["All"]}
        response = self.sqs.call(
            "receive_message",
            MaxNumberOfMessages=limit,
            VisibilityTimeout=lease_s,
            WaitTimeSeconds=min(wait_s, POLL_MAX_S),
            **wanted,
        )
        return list(map(self._make_message, response.get("Messages", ())))

    def extend(self, receipts: list[str], lease_s: int) -> list[str]:
        return self._call_for_each("change_message_visibility_batch", receipts, VisibilityTimeout=lease_s)

    def delete(self, receipts: list[str]) -> list[str]:
        return self._call_for_each("delete_message_batch", receipts)

    def records(self, body: bytes) -> Sequence[bytes]:
        if self.unwrap == "sns":
            return [unwrap_sns(body)]
        return unwrap_s3(body) if self.unwrap == "s3" else [body]

    def backlog(self) -> int:
        name = "ApproximateNumberOfMessages"
        return int(self.sqs.call("get_queue_attributes", AttributeNames=[name])["Attributes"][name])

    def max_deliveries(self) -> int | None:
        response = self.sqs.call("get_queue_attributes", AttributeNames=["RedrivePolicy"])
        policy = response.get("Attributes", {}).get("RedrivePolicy")
        return int(json.loads(policy)["maxReceiveCount"]) if policy else None

    def close(self) -> None:
        self.sqs.close()

    def _make_message(self, received: dict[str, Any]) -> Message:
        system = received.get("Attributes", {})
        typed = received.get("MessageAttributes", {}).items()
        attributes = {name: value.get("StringValue", value.get("BinaryValue")) for name, value in typed}
        if self.unwrap and self.needs_metadata:
            attributes = read_sns_attributes(received["Body"]) | attributes
        metadata = {
            "attributes": attributes,
            "group": system.get("MessageGroupId"),
            "receive_count": int(system.get("ApproximateReceiveCount", 1)),
            "timestamp": int(system.get("SentTimestamp", 0)) / 1000,
        }
        return Message(
            id=received["MessageId"],
            body=received["Body"].encode(errors="surrogatepass"),
            receipt=received["ReceiptHandle"],
            metadata=metadata,
            group=system.get("MessageGroupId", "") if self.is_ordered else "",
        )

    def _call_for_each(self, operation: str, receipts: list[str], **arguments: int) -> list[str]:
        """Return the receipts whose entries have failed, unless they are stale."""
        entries = [{"Id": str(index), "ReceiptHandle": receipt, **arguments} for index, receipt in enumerate(receipts)]
        try:
            failures = self.sqs.call(operation, Entries=entries).get("Failed", ())
        except SqsError as error:
            if error.code not in STALE:
                raise
            if len(receipts) == 1:
                return []
            return [failed for receipt in receipts for failed in self._call_for_each(operation, [receipt], **arguments)]
        failures = [failure for failure in failures if error_code(failure["Code"]) not in STALE]
        if len(failures) == len(receipts):
            raise self.sqs.failure(f"{operation} failed: {failures[0]['Code']}: {failures[0].get('Message', '')}")
        return [receipts[int(failure["Id"])] for failure in failures]


def unwrap_sns(body: bytes) -> bytes:
    """Return the payload of an SNS notification. Raises ValueError."""
    notification = json.loads(body)
    if not isinstance(notification, dict) or not isinstance(notification.get("Message"), str):
        raise ValueError("it is not an SNS notification. With raw message delivery, omit unwrap")
    payload: str = notification["Message"]
    return payload.encode()


def read_sns_attributes(body: str) -> dict[str, object]:
    """Return the attributes in an SNS notification, as raw message delivery would. Any other body has none."""
    try:
        typed = json.loads(body)["MessageAttributes"].items()
        return {name: b64decode(item["Value"]) if item["Type"] == "Binary" else item["Value"] for name, item in typed}
    except AttributeError, KeyError, RecursionError, TypeError, ValueError:
        return {}


def unwrap_s3(body: bytes) -> list[bytes]:
    """Return a JSON object for each event in an S3 notification, which may have come through SNS. Raises ValueError."""
    try:
        notification = json.loads(body)
        if notification.get("Type") == "Notification":
            notification = json.loads(unwrap_sns(body))
        if notification.get("Event") == "s3:TestEvent":
            return []
        return [json.dumps(_describe_event(event)).encode() for event in notification["Records"]]
    except AttributeError, KeyError, TypeError:
        raise ValueError("it is not an S3 event notification") from None


def _describe_event(event: dict[str, Any]) -> dict[str, object]:
    return {
        "event": event["eventName"],
        "time": event["eventTime"],
        "bucket": event["s3"]["bucket"]["name"],
        "key": unquote_plus(event["s3"]["object"]["key"]),
        "size": event["s3"]["object"].get("size"),
    }
