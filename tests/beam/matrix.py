"""Writes the capability matrix into the manual, from the outcomes of Beam's own tests: matrix.py OUTCOMES PAGE."""

import json
import re
import sys
from pathlib import Path

# Each capability of Beam's matrix, and a pattern for the names of the tests that use it.
CAPABILITIES = {
    "What": {
        "ParDo": r"par_?do|_map|dofn_lifecycle",
        "GroupByKey": r"group_?by",
        "Flatten": r"flatten",
        "Combine": r"combine",
        "Composite transforms": r"ptransform_test.*(chain|compos|label|fn)|util_test",
        "Side inputs": r"side_?input",
        "Sources and sinks": r"textio_test|test_read",
        "Metrics": r"metric",
        "State": r"userstate_test|_state|deduplicate",
    },
    "Splittable DoFns": {
        "Bounded and unbounded": r"sdf(?!.*truncate)|continuously",
        "With side inputs": r"sdf.*side|side.*sdf",
        "Their own checkpoints": r"sdf_initiated|watermark_tracking|as_watermark_estimator",
        "Bundle finalization": r"finaliz|callbacks",
        "Truncation by a drain": r"sdf.*truncate",
    },
    "Where": {
        "Fixed and sliding windows": r"fixed|sliding|window_test",
        "Sessions and other merging windows": r"session|merging",
        "Custom windows": r"custom_?window|custom_merging|identitywindow",
        "Timestamp combiners": r"timestamp.*combin|combin.*timestamp|output_at|timestamps",
    },
    "When": {
        "Triggers": r"trigger_test",
        "Allowed lateness": r"(?<![a-z])late(?!st)",
        "Timers": r"timer",
        "TestStream": r"\.teststreamtest",
        "ReverseTestStream": r"reverseteststream",
    },
    "How": {"Discarding and accumulating panes": r"discarding|accumulating|pane"},
}
TABLE = re.compile(r"(?<=<!-- matrix -->\n).*(?=<!-- end of matrix -->)", re.DOTALL)


def table(outcomes):
    yield "| | capability | Beam's tests that pass |\n|---|---|---|\n"
    for group, capabilities in CAPABILITIES.items():
        for number, (capability, pattern) in enumerate(capabilities.items()):
            found = [passed for name, passed in outcomes.items() if re.search(pattern, name.lower())]
            assert found, f"no test uses {capability}"
            yield f"| {'' if number else group} | {capability} | {sum(found)} of {len(found)} |\n"
    yield f"| All | | {sum(outcomes.values())} of {len(outcomes)} |\n"


if __name__ == "__main__":
    outcomes, page = map(Path, sys.argv[1:])
    page.write_text(TABLE.sub("".join(table(json.loads(outcomes.read_text()))), page.read_text()))
