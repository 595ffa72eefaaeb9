"""MkDocs hooks, so that the pages that read well in the repository also make a site."""

from __future__ import annotations

import os
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
CODE_OR_LINK = re.compile(r"^```.*?^```|`[^`\n]*`|(?<=\]\()(?!https?:)([^)#\s]+)", re.MULTILINE | re.DOTALL)
API_INDEX = DOCS / "reference" / "api.md"
METHOD = re.compile(r"^(?=```python3\n(\w+\.\w+))", re.MULTILINE)
# The weight of a page in the search, by the first of these prefixes that its address has. The reference repeats a
# name far more often than the guide that explains it.
SEARCH_BOOSTS = {"guide/": 100, "connectors/": 30, "operate/": 30, "reference/": 1, "repository/": 1, "": 10}
# The page that explains an option comes first, although others use it more often or have it in a heading.
SEARCH_TAGS = {
    "connectors/lakes.md": ["commit_s"],
    "guide/groupings.md": ["parallelism"],
    "guide/reconnect.md": ["after_failure"],
    "guide/time.md": ["event_time", "lateness_s"],
}


def on_config(config: MkDocsConfig) -> None:
    """The navigation is the index: its headings, and the first link of each item."""
    config.nav = [{"Contents": "index.md"}, {"About": uri_of(ROOT / "README.md")}]
    for section in (DOCS / "index.md").read_text().split("\n## ")[1:]:
        links = re.findall(r"^- \[(.+?)\]\((.+?)\)", section, re.MULTILINE)
        config.nav.append({section.splitlines()[0]: [{title: nav_entry(DOCS / link)} for title, link in links]})


def nav_entry(path: Path) -> str | list[dict[str, str]]:
    """Return the address of a page or, for the index of the API, a section with all its pages."""
    if path != API_INDEX:
        return uri_of(path)
    links = re.findall(r"^## \[(.+?)\]\((.+?)\)", path.read_text(), re.MULTILINE)
    return [{"Overview": uri_of(path)}, *[{title: uri_of(path.parent / link)} for title, link in links]]


def on_files(files: Files, config: MkDocsConfig) -> None:
    """What a page links to outside docs/, such as an example, becomes a page too."""
    todo = [(DOCS / file.src_uri, file) for file in files.documentation_pages()]
    while todo:
        path, page = todo.pop()
        page.content_string, targets = relinked(path)
        for target in targets:
            if uri_of(target) not in files.src_uris and target.exists():
                file = File.generated(config, uri_of(target), content="", inclusion=InclusionLevel.NOT_IN_NAV)
                files.append(file)
                todo.append((target, file))


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Set the weight of a page in the search, and give each method in the API a heading."""
    uri = page.file.src_uri
    boost = next(boost for prefix, boost in SEARCH_BOOSTS.items() if uri.startswith(prefix))
    page.meta.setdefault("search", {"boost": boost})
    if uri in SEARCH_TAGS:
        page.meta["tags"] = SEARCH_TAGS[uri]
    if uri.startswith("reference/api/"):
        return METHOD.sub(r"### `\1`\n\n", markdown)
    return markdown


def relinked(path: Path) -> tuple[str, list[Path]]:
    """The page for `path` with links that work on the site, and what they lead to in the repository."""
    targets = []

    def replace(found: re.Match[str]) -> str:
        if found[1] is None:
            return found[0]
        targets.append((path.parent / found[1]).resolve())
        return os.path.relpath(uri_of(targets[-1]), Path(uri_of(path)).parent)

    return CODE_OR_LINK.sub(replace, markdown_of(path)), targets


def uri_of(path: Path) -> str:
    path = path.resolve()
    if path.is_relative_to(DOCS):
        return path.relative_to(DOCS).as_posix()
    return f"repository/{path.relative_to(ROOT).as_posix().removesuffix('.md')}.md"


def markdown_of(path: Path) -> str:
    if path.suffix == ".md":
        return path.read_text()
    title = f"---\nsearch: {{exclude: true}}\n---\n\n# {path.relative_to(ROOT)}\n\n"
    if path.is_dir():
        return title + "".join(f"- [{file.name}]({path.name}/{file.name})\n" for file in sorted(path.glob("[!._]*.*")))
    return f"{title}```{path.suffix[1:]}\n{path.read_text()}\n```\n"
