"""Keep the embeddings of a folder of text files in pgvector, while files are added, edited, renamed and deleted.

The model runs in the worker, on ONNX Runtime, and is downloaded from Hugging Face (90 MB) on its first use. It needs
`pip install "rainband[postgres]" onnxruntime "tokenizers>=1" huggingface-hub`, and the secret `database` with a URL:

    rainband local examples/folder_embeddings.py --secrets DIR -- FOLDER
"""

import os
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Padding, Tokenizer, Truncation

from rainband import Topology, TopologyContext, Tuple
from rainband.formats import Raw
from rainband.sinks import SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

MODEL = "Xenova/all-MiniLM-L6-v2"
DIMENSIONS = 384
TOKENS_MAX = 256
CHUNK_WORDS = 100
BATCH_SIZE = 32


@dataclass
class Chunk:
    path: str
    number: int
    op: str
    text: str | None = None
    embedding: Any = None


def split(count_before: int, file: Tuple) -> tuple[int | None, list[Chunk]]:
    """The state is the number of chunks that the file had. Those that it no longer has are deleted."""
    # A deleted file has no content, and PostgreSQL cannot store NUL characters.
    words = (file["value"] or b"").decode(errors="replace").replace("\0", " ").split()
    texts = [" ".join(words[start : start + CHUNK_WORDS]) for start in range(0, len(words), CHUNK_WORDS)]
    current = [Chunk(file["path"], number, "upsert", text) for number, text in enumerate(texts)]
    dropped = [Chunk(file["path"], number, "delete") for number in range(len(texts), count_before)]
    return len(texts) or None, current + dropped


class Embed:
    def prepare(self, context: TopologyContext) -> None:
        self.tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json")).compile()
        # ONNX Runtime ignores OMP_NUM_THREADS, which has this worker's share of the cores. With 0, it takes them all.
        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = int(os.environ.get("OMP_NUM_THREADS", "0"))
        options.add_session_config_entry("session.intra_op.allow_spinning", "0")  # idle threads would use CPU
        self.session = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)

    def __call__(self, chunks: list[Chunk]) -> list[Chunk]:
        """Deletions pass through this step too, so that they stay in order with the other chunks."""
        texts = [chunk.text for chunk in chunks if chunk.text]
        vectors = iter(self.embed(texts) if texts else ())
        return [replace(chunk, embedding=next(vectors)) if chunk.text else chunk for chunk in chunks]

    def embed(self, texts: list[str]) -> np.ndarray:
        """For each text, the mean of its tokens' vectors, scaled to length 1."""
        encoded = self.tokenizer.encode_batch(texts, padding=Padding(), truncation=Truncation(TOKENS_MAX))
        ids = np.array([one.ids for one in encoded])
        mask = np.array([one.attention_mask for one in encoded])
        inputs = {"input_ids": ids, "attention_mask": mask, "token_type_ids": np.zeros_like(ids)}
        (tokens,) = self.session.run(["last_hidden_state"], inputs)
        sums = (tokens * mask[:, :, None].astype(np.float32)).sum(axis=1)
        return sums / np.linalg.norm(sums, axis=1, keepdims=True)


def topology(folder: str) -> Topology:
    builder = StreamBuilder("folder-embeddings")
    files = builder.source(FileSpout(folder, format=Raw(), follow=True, changes=True), name="files")
    chunks = files.key_by("path").map_with_state(split, start=0, name="split").flat_map(list)
    # With one task, no chunk overtakes a later version of itself. Its thread leaves the worker free for checkpoints.
    embedded = chunks.map_batches(Embed(), size=BATCH_SIZE, wait_s=0.2, name="embed", parallelism=1, blocking=True)
    table = SqlSink(
        "chunks",
        secret="database",
        key=["path", "number"],
        vectors={"embedding": DIMENSIONS},
        delete_if={"op": "delete"},
    )
    embedded.write(table, name="store")
    return builder.create_topology()
