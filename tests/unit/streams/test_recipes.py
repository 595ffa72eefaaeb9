"""The most common jobs take only a few lines. `tests/examples/test_guide.py` checks what the recipes print."""

import ast

import pytest

from kit.pages import DOCS, blocks_of


@pytest.mark.parametrize("name", ["batches", "candles", "outliers", "sessions"])
def test_a_recipe_has_at_most_15_lines_besides_its_imports(name):
    code = blocks_of((DOCS / "recipes" / f"{name}.md").read_text())[0].text
    imports = [node for node in ast.parse(code).body if isinstance(node, ast.Import | ast.ImportFrom)]
    assert len([line for line in code.splitlines() if line]) - len(imports) <= 15
