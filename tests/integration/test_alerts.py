"""Prometheus's own tool evaluates the alerts on made-up series."""

import json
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


def checkpoints(age, pending, interval=1):
    return {
        f"rainband_checkpoint_age_seconds{SHOP}": age,
        f"rainband_checkpoint_interval_seconds{SHOP}": f"{interval}x60",
        f"rainband_topology_pending{SHOP}": f"{pending}x60",
    }


def disk(free):
    return {f"rainband_disk_free_bytes{DISK}": free, f"rainband_disk_size_bytes{DISK}": "1000x60"}


CASES = {
    "all is well": (WELL | checkpoints("1x60", 5) | disk("300x60"), None),
    "the page is down": (OTHER_CLUSTER | {SLOTS: GONE, UP: "1x20 0x40"}, "RainbandNoNimbus"),
    "its pod has vanished": (OTHER_CLUSTER | {SLOTS: GONE, UP: GONE}, "RainbandNoNimbus"),
    "its pod was replaced": ({SLOTS: GONE, UP: GONE, SLOTS.replace("ui:1", "ui:3"): "_x20 1x40"}, None),
    "it was never up": ({UP: "0x60"}, "RainbandNoNimbus"),
    "rows wait for a checkpoint": (WELL | checkpoints("0+60x60", 5), "RainbandCheckpointOld"),
    "the topology is idle": (WELL | checkpoints("0+60x60", 0), None),
    "checkpoints are hourly": (WELL | checkpoints("0+60x60", 5, 3600), None),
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
    (tmp_path / "tests.yml").write_text(json.dumps({"rule_files": [str(MONITORING / "alerts.yml")], "tests": tests}))
    command = [needs.program("promtool"), "test", "rules", tmp_path / "tests.yml"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
