"""Keep the table `embeddings` current with pgvector, while rows of `documents (id, body)` come, change and go.

It needs `pip install openai`, the secret `openai` with your key, and the secret `database` with a URL of PostgreSQL:

    rainband local examples/embeddings.py --secrets DIR -- https://api.openai.com/v1
"""

from openai import OpenAI  # type: ignore[import-not-found,unused-ignore]

from rainband import Topology, TopologyContext
from rainband.sinks import SqlSink
from rainband.sources import PostgresChanges
from rainband.streams import StreamBuilder

DIMENSIONS = 256


class Embed:
    def __init__(self, url: str) -> None:
        self.url = url

    def prepare(self, context: TopologyContext) -> None:
        self.client = OpenAI(base_url=self.url, api_key=context.secret("openai"), max_retries=0)

    def __call__(self, texts: list[str]) -> dict[str, list[float]]:
        answer = self.client.embeddings.create(model="text-embedding-3-small", input=texts, dimensions=DIMENSIONS)
        return {texts[one.index]: one.embedding for one in answer.data}


def topology(url: str) -> Topology:
    builder = StreamBuilder("embeddings")
    documents = PostgresChanges("documents", secret="database", outputs=["id", "body"], fetch_unchanged=True)
    changes = builder.source(documents, name="documents")
    # `enrich` keeps the changes in order, and asks for nothing if the key is None, as for a deleted row.
    embedded = changes.enrich(Embed(url), on=lambda change: change["body"] or None, size=100, cache_rows=1000)
    table = SqlSink(
        "embeddings",
        secret="database",
        key=["id"],
        vectors={"embedding": DIMENSIONS},
        delete_if={"op": "delete"},
        truncate_if={"op": "truncate"},
    )
    rows = embedded.map(lambda pair: (pair.left["id"], pair.right, pair.left["op"]))
    rows.to("store", table, fields=["id", "embedding", "op"])
    return builder.create_topology()
