"""Label each line of a file with a language model, as fast as its rate limit allows, and pay for no answer twice.

It needs `pip install openai`, and the secret `openai` with your key:

    rainband local examples/label_messages.py --secrets DIR -- messages.txt https://api.openai.com/v1
"""

from openai import AsyncOpenAI  # type: ignore[import-not-found,unused-ignore]

from rainband import Topology, TopologyContext, Tuple
from rainband.formats import Lines
from rainband.sinks import SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

PROMPT = "Answer with one word: is this message a complaint, a question or other?"


class Label:
    def __init__(self, url: str) -> None:
        self.url = url

    def prepare(self, context: TopologyContext) -> None:
        # Without retries of its own, the client lets rainband see each refusal, and pause the other calls too.
        self.client = AsyncOpenAI(base_url=self.url, api_key=context.secret("openai"), max_retries=0)

    async def __call__(self, row: Tuple) -> tuple[str, str | None]:
        answer = await self.client.chat.completions.create(
            model="gpt-4o-mini",
            messages=[{"role": "system", "content": PROMPT}, {"role": "user", "content": row["line"]}],
        )
        return row["line"], answer.choices[0].message.content

    async def cleanup(self) -> None:
        await self.client.close()


def topology(path: str, url: str) -> Topology:
    builder = StreamBuilder("labels")
    messages = builder.source(FileSpout(path, format=Lines()), name="messages")
    labels = messages.map(Label(url), rate=3000 / 60, keep_answers="answers")
    labels.to("store", SqlSink("labels", url="sqlite:///labels.db"), fields=["message", "label"])
    return builder.create_topology()
