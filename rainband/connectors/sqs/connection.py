"""A queue of Amazon SQS, and the calls to it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from importlib.util import find_spec
from typing import Any

from rainband import TopologyContext, UsageError
from rainband.connectors.addresses import TIMEOUT_S, tls_files
from rainband.connectors.aws import check_endpoint, read_access_key
from rainband.connectors.shared_client import SharedClient
from rainband.errors.extras import missing_extra

QUEUE = re.compile(
    r"(?:arn:aws[\w-]*:sqs:(?P<region>[\w-]+):(?P<account>\d{12}):|(?P<origin>https?://[^\s@/?]+)/(?:[\w.-]+/)*)?"
    r"(?P<name>[\w-]{1,80}(?:\.fifo)?)",
    re.ASCII,
)
AMAZON_HOST = re.compile(r"://sqs(?:-fips)?\.(?P<region>[\w-]+)\.(?:amazonaws\.com|api\.aws)")
# Hosts that boto3 would not choose by itself, and hosts that name their region in another way.
SPECIAL_ORIGIN = re.compile(r"https?://(?:sqs-fips\.[\w.-]+|sqs\.[\w-]+\.api\.aws)(?::\d+)?(?=/)")
HOST_REGION = re.compile(
    r"https?://(?:[\w.-]+\.)?(?P<region>[a-z]{2,4}(?:-[a-z]+)+-\d+)\.(?:queue\.|vpce\.)?(?:amazonaws\.com|api\.aws)"
)
OLDEST_ORIGIN = re.compile(r"https?://queue\.amazonaws\.com")  # that of us-east-1
BATCH_MAX = 10
POLL_MAX_S = 20
THROTTLED = {"RequestThrottled", "KmsThrottled", "ThrottlingException"}


class SqsError(ConnectionError):
    """`code` is the name of Amazon's error, if there was a response."""

    code = ""


def error_code(code: str) -> str:
    """Return the name of an error without the prefix that some have, such as `AWS.SimpleQueueService.`."""
    return "KmsThrottled" if code == "KMS.ThrottlingException" else code.rpartition(".")[2]


class SqsConnection:
    """For the connector `who`. It connects at the first call, and again after a failure. Raises UsageError."""

    def __init__(
        self, who: str, queue: str, region: str, endpoint: str, secret: str, tls: Mapping[str, str] | None
    ) -> None:
        if type(queue) is not str or not (parts := QUEUE.fullmatch(queue)):
            raise UsageError(f"{who} cannot parse its queue", "Use the name, the URL or the ARN of a queue")
        check_endpoint(who, endpoint)
        amazon = AMAZON_HOST.search(queue)
        self.who = who
        self.name = parts["name"]
        self.account = parts["account"] or ""
        self.url = queue if parts["origin"] else ""
        self.region = region or parts["region"] or (amazon["region"] if amazon else "")
        # boto3 would send the requests for any URL to Amazon.
        self.endpoint = endpoint or ("" if amazon else parts["origin"] or "")
        self.secret = secret
        self.tls = tls_files(who, tls)
        if self.tls and self.endpoint.startswith("http://"):
            raise UsageError(f"{who} has tls=, but http:// is not encrypted", "Write https://")

    @property
    def is_fifo(self) -> bool:
        return self.name.endswith(".fifo")

    def prepare(self, context: TopologyContext) -> None:
        """Raises UsageError if the client library or the secret is missing on this host."""
        if find_spec("boto3") is None:
            raise missing_extra(self.who, "boto3", "sqs")
        read_access_key(self.who, context, self.secret)
        self.context = context
        self.client = SharedClient(self._connect, lambda client: client.close())

    def call(self, operation: str, **arguments: Any) -> Any:
        """Call an operation on the queue, from any thread. Raises SqsError."""
        from botocore.exceptions import BotoCoreError, ClientError

        client = None
        try:
            client = self.client.get()
            if not self.url:
                owner = {"QueueOwnerAWSAccountId": self.account} if self.account else {}
                self.url = client.get_queue_url(QueueName=self.name, **owner)["QueueUrl"]
            return getattr(client, operation)(QueueUrl=self.url, **arguments)
        except ClientError as error:
            failure = self.failure(error, error.response["Error"].get("Code", ""))
        except BotoCoreError as error:
            failure = self.failure(error)
        if failure.code not in THROTTLED:
            self.client.discard(client)
        raise failure

    def failure(self, why: object, code: str = "") -> SqsError:
        # The further lines about a wrong signature quote the request, with its session token.
        failure = SqsError(f"the SQS queue {self.name}: {str(why).strip().splitlines()[0]}")
        failure.code = error_code(code)
        return failure

    def close(self) -> None:
        self.client.close()

    def _choose_endpoint(self) -> str:
        """Return "" to let boto3 choose. `endpoint` and `region` identify stored state, so they stay as they are."""
        special = SPECIAL_ORIGIN.match(self.url)
        return self.endpoint or (special[0] if special else "")

    def _choose_region(self) -> str:
        if self.region:
            return self.region
        if host := HOST_REGION.match(self.endpoint):
            return host["region"]
        return "us-east-1" if OLDEST_ORIGIN.match(self.endpoint) else ""

    def _connect(self) -> Any:
        import boto3
        from botocore.config import Config

        certificate = self.tls.get("cert")
        endpoint = self._choose_endpoint()
        # boto3 refuses an endpoint if its own configuration also asks for one of these variants.
        variants = {"use_fips_endpoint": False, "use_dualstack_endpoint": False} if endpoint != self.endpoint else {}
        config = Config(
            **variants,
            connect_timeout=TIMEOUT_S,
            read_timeout=POLL_MAX_S + TIMEOUT_S,
            retries={"total_max_attempts": 1},  # the callers retry, and so can show why they wait
            parameter_validation=False,  # it costs CPU, and the server checks them anyway
            client_cert=(certificate, self.tls["key"]) if certificate and "key" in self.tls else certificate,
        )
        return boto3.Session().client(
            "sqs",
            config=config,
            region_name=self._choose_region() or None,
            endpoint_url=endpoint or None,
            verify=self.tls.get("ca"),
            **read_access_key(self.who, self.context, self.secret),
        )
