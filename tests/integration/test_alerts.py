"""Prometheus's own tool evaluates the alerts on made-up series."""

import json
import re
import subprocess
from pathlib import Path

from kit import needs
from rainband.ui import prometheus

MONITORING = Path(prometheus.__file__).with_name("monitoring")
SHOP = '{job="team-a",instance="ui:1",topology="shop"}'
DISK = '{job="team-a",instance="ui:1",daemon="supervisor",name="a"}'
SLOTS = 'rainband_slots{job="team-a",instance="ui:1",state="used"}'
UP = 'up{job="team-a",instance="ui:1"}'
OTHER_CLUSTER = {'rainband_slots{job="team-b",instance="ui:2",state="used"}': "1x60"}
WELL = {SLOTS: "1x60", UP: "1x60", 'up{job="database",instance="db:1"}': "0x60"}
GONE = "1x20 stale"
NO_COPY = f'rainband_topology_finding{SHOP[:-1]},kind="no_copy"}}'


def checkpoints(age, pending, interval=1):
    return {
        f"rainband_checkpoint_age_seconds{SHOP}": age,
        f"rainband_checkpoint_interval_seconds{SHOP}": f"{interval}x60",
        f"rainband_topology_pending{SHOP}": f"{pending}x60",
    }


def disk(free):
    return {f"rainband_disk_free_bytes{DISK}": free, f"rainband_disk_size_bytes{DISK}": "1000x60"}


def counted(name, values, uptime="50+60x60"):
    return WELL | {f"rainband_topology_{name}_total{SHOP}": values, f"rainband_topology_uptime_seconds{SHOP}": uptime}


def tolerated(values):
    return {f'rainband_topology_tolerated{SHOP[:-1]},kind="dead_letters"}}': values}


CASES = {
    "a trickle is within the tolerance": (counted("dead_letters", "0+9x60") | tolerated("1x60"), None),
    "it has exceeded it": (counted("dead_letters", "0+9x60") | tolerated("1x35 0 1x23"), "RainbandRowsGivenUp"),
    "rows are dead-lettered": (counted("dead_letters", "0x35 3x25"), "RainbandRowsGivenUp"),
    "dead letters before the first scrape": (
        counted("dead_letters", "_x35 9x9", "_x35 50+60x9"),
        "RainbandRowsGivenUp",
    ),
    "late rows before the first scrape": (counted("late", "_x35 9x9", "_x35 50+60x9"), "RainbandLateRows"),
    "lost rows before the first scrape": (counted("lost", "_x35 9x9", "_x35 50+60x9"), "RainbandRowsLost"),
    "those rows are old": (counted("lost", "_x25 9x35", "_x25 50+60x35"), None),
    "a new Prometheus finds old rows": (counted("lost", "_x35 9x9", "_x35 9000+60x9"), None),
    "a deploy keeps old rows": (counted("lost", "9x60", "9000+60x35 50+60x9"), None),
    "all is well": (WELL | checkpoints("1x60", 5) | disk("300x60"), None),
    "the page is down": (OTHER_CLUSTER | {SLOTS: GONE, UP: "1x20 0x40"}, "RainbandNoNimbus"),
    "its pod has vanished": (OTHER_CLUSTER | {SLOTS: GONE, UP: GONE}, "RainbandNoNimbus"),
    "its pod was replaced": ({SLOTS: GONE, UP: GONE, SLOTS.replace("ui:1", "ui:3"): "_x20 1x40"}, None),
    "it was never up": ({UP: "0x60"}, "RainbandNoNimbus"),
    "rows wait for a checkpoint": (WELL | checkpoints("0+60x60", 5), "RainbandCheckpointOld"),
    "the topology is idle": (WELL | checkpoints("0+60x60", 0), None),
    "checkpoints are hourly": (WELL | checkpoints("0+60x60", 5, 3600), None),
    "state has one copy": (WELL | {NO_COPY: "1x60"}, "RainbandOnlyOneCopy"),
    "its copy has caught up": (WELL | {NO_COPY: "_x30 1x3 stale"}, None),
    "a disk fills": (WELL | disk("300-2x60"), "RainbandDiskFilling"),
    "a disk is almost full": (WELL | disk("40x60"), "RainbandDiskAlmostFull"),
}


def test_each_trouble_fires_one_alert_whatever_the_job_is_called(tmp_path):
    tests = [
        {
            "name": name,
            "interval": "1m",
            "input_series": [{"series": one, "values": values} for one, values in series.items()],
            "promql_expr_test": [
                {
                    "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                    "eval_time": "40m",
                    "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1}] if alert else [],
                }
            ],
        }
        for name, (series, alert) in CASES.items()
    ]
    check_with_promtool(tests, tmp_path)


def test_each_panel_has_a_value_when_prometheus_scrapes_once_a_minute(tmp_path):
    panels = json.loads((MONITORING / "grafana.json").read_text())["panels"]
    queries = [target["expr"].replace("$topology", "shop") for panel in panels for target in panel["targets"]]
    names = {name for query in queries for name in re.findall(r"rainband_\w+", query)}
    counts = {query: 2 if "spout_info" in query else 1 for query in queries}  # that one shows the spout and the bolt
    series = [name + SHOP for name in names]
    series.append("rainband_component_executed_total" + of_component("bolt"))  # `spout_info` marks the other as a spout
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": "0+600x20"} for name in series],
        "promql_expr_test": [
            {"expr": f"count({query})", "eval_time": "10m30s", "exp_samples": [{"labels": "{}", "value": count}]}
            for query, count in counts.items()
        ],
    }
    check_with_promtool([test], tmp_path)


def test_the_rate_of_tuples_leaves_out_the_polls_of_spouts(tmp_path):
    panels = json.loads((MONITORING / "grafana.json").read_text())["panels"]
    (targets,) = [panel["targets"] for panel in panels if panel["title"] == "Tuples per second"]
    query = " or ".join(f"({target['expr']})" for target in targets).replace("$topology", "shop")
    series = {
        "rainband_spout_info" + of_component("spout"): "1x20",
        "rainband_component_executed_total" + of_component("spout"): "0+60000x20",
        "rainband_component_emitted_total" + of_component("spout"): "0+120x20",
        "rainband_component_executed_total" + of_component("bolt"): "0+120x20",
        "rainband_component_emitted_total" + of_component("bolt"): "0+60x20",
    }
    rates = [{"labels": of_component(name), "value": 2} for name in ("spout", "bolt")]
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [{"expr": query, "eval_time": "10m", "exp_samples": rates}],
    }
    check_with_promtool([test], tmp_path)


def of_component(name):
    return SHOP.replace("}", f',component="{name}"}}')


def check_with_promtool(tests, tmp_path):
    (tmp_path / "tests.yml").write_text(json.dumps({"rule_files": [str(MONITORING / "alerts.yml")], "tests": tests}))
    command = [needs.program("promtool"), "test", "rules", tmp_path / "tests.yml"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
