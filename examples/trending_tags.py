"""The three most frequent tags of each minute, from a feed of server-sent events whose posts have nested fields.

It needs the extra `http`. Without a URL after `--`, it reads ten minutes of posts from a server in this process.

    rainband local examples/trending_tags.py
"""

from dataclasses import dataclass

from servers.posts import serve_posts

from rainband import Topology, Tumbling
from rainband.sources import SseSpout
from rainband.streams import StreamBuilder


@dataclass
class Tag:
    name: str


@dataclass
class Post:
    created_at: str
    tags: list[Tag]


def topology(url: str = "") -> Topology:
    builder = StreamBuilder("trending-tags")
    feed = SseSpout(url or serve_posts(), event="update", of=Post, event_time="created_at")
    tags = builder.source(feed, name="posts").flat_map(lambda post: {tag.name.lower() for tag in post.tags})
    tags.key_by(lambda tag: tag).window(Tumbling(60), lateness_s=5).top(3).print(name="trends")
    return builder.create_topology()
