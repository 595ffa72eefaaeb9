"""OpenSearch and Elasticsearch."""

from dataclasses import replace

from rainband.connectors.description import Connector, Option
from rainband.connectors.value_forms import EXACT

OPENSEARCH = Connector(
    title="OpenSearch",
    description="Writes each row as a document to a search index.",
    sink="rainband.sinks:SearchSink",
    named="index",
    takes_deletions=True,
    value_form=EXACT,
    sink_options={
        "url": Option("Address", "Such as `https://localhost:9200`."),
        "secret": Option("Secret", "The name of a secret with an API key, or with the address if there is none above."),
        "index": Option("Index", "It is created if it is missing. `logs-{at:%Y.%m.%d}` makes one for each day."),
        "mapping": Option("Mapping", 'JSON that defines a new index, such as `{"mappings": {"properties": {}}}`.'),
    },
)
ELASTICSEARCH = replace(OPENSEARCH, title="Elasticsearch")
