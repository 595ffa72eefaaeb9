"""Each recipe of the manual stands alone, is short, and prints what its page shows."""

import ast
import re
import runpy
from pathlib import Path

import pytest

RECIPES = sorted((Path(__file__).parents[3] / "docs" / "recipes").glob("*.md"))
BLOCK = re.compile(r"^```\w+\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@pytest.mark.slow
@pytest.mark.parametrize("page", RECIPES, ids=lambda page: page.stem)
def test_a_recipe_prints_what_it_shows(page, tmp_path, capsys):
    code, output = BLOCK.findall(page.read_text())[:2]
    imports = [node for node in ast.parse(code).body if isinstance(node, ast.Import | ast.ImportFrom)]
    assert len([line for line in code.splitlines() if line]) - len(imports) <= 15
    (tmp_path / "recipe.py").write_text(code)
    runpy.run_path(str(tmp_path / "recipe.py"))
    rows, _, summary = capsys.readouterr().out.partition("COMPONENT")
    assert rows == output
    assert "drained" in summary
