"""Tests the alert rules in docs/prometheus_alerts.yaml with promtool."""

import json
import re
import shutil
import subprocess

import pytest
import yaml

from harness.cluster import ROOT

RULES = ROOT / "docs/prometheus_alerts.yaml"
BRANCH, NODE = 'branch="br-1"', 'node="b",zone="z"'
# For each alert: a series, its healthy value, its value during the fault, and the minutes until the alert fires.
CASES = {
    "HeliumCommitsWait": (f"branch_wal_quorum{{{BRANCH}}}", 1, 0, 1),
    "HeliumTooFewWalCopies": (f"branch_wal_copies{{{BRANCH}}}", 3, 2, 10),
    "HeliumIngestStalled": (f"branch_ingest_stalled{{{BRANCH}}}", 0, 1, 1),
    "HeliumShardLags": ('pageserver_shard_lag_bytes{shard="2"}', 8192, 2 * 10**9, 30),
    "HeliumStorageDaemonDown": ('storage_daemon_up{daemon="safekeeper",id="4"}', 1, 0, 1),
    "HeliumBackupLate": ("state_upload_lag_seconds", 2, 31, 1),
    "HeliumCriticalFinding": ('findings{id="commits_wait",level="critical"}', 0, 1, 1),
    "HeliumProblem": ('findings{id="subscription_failing",level="problem"}', 0, 1, 5),
    "HeliumOutageAhead": ('findings{id="zone_loss_unsafe",level="warning"}', 0, 1, 30),
    "HeliumControlPlaneDown": ('up{job="helium",component="control"}', 1, 0, 1),
    "HeliumNodeDown": (f"node_up{{{NODE}}}", 1, 0, 1),
    "HeliumNoLeader": ("has_leader", 1, 0, 1),
    "HeliumControlMajorityAtRisk": ("majority_at_risk", 0, 1, 5),
    "HeliumFailoverBlocked": ('placement_violations{rule="tenant_unavailable"}', 0, 2, 1),
    "HeliumEndpointUnavailable": ('placement_violations{rule="endpoint_unavailable"}', 0, 2, 1),
    "HeliumPlacementRuleViolated": ('placement_violations{rule="shared_zone"}', 0, 2, 30),
    "HeliumMoveFailing": ('placement_moves{state="failing"}', 0, 1, 10),
}


def alert_rules():
    return yaml.safe_load(RULES.read_text())["groups"][0]["rules"]


def scenario(alert, series, values, firing):
    """`firing` says for some minutes whether the alert fires then."""
    query = f'count(ALERTS{{alertname="{alert}",alertstate="firing"}})'
    checks = [{"expr": query, "eval_time": f"{minute}m", "exp_samples": [{"labels": "{}", "value": 1}] * fires}
              for minute, fires in firing.items()]
    name = series if series.startswith(("up{", "pageserver_")) else "helium_control_" + series
    return {"interval": "1m", "input_series": [{"series": name, "values": values}], "promql_expr_test": checks}


def test_the_rules_use_documented_metrics():
    documented = (ROOT / "docs/reference/metrics.md").read_text()
    assert not [name for rule in alert_rules() for name in re.findall(r"helium_\w+", rule["expr"]) if f"`{name}`" not in documented]


@pytest.mark.long
def test_each_alert_fires_only_during_its_fault(temp_dir):
    if not shutil.which("promtool"):
        pytest.skip("promtool is not installed: run scripts/deps clients")
    tests = [scenario(alert, series, f"{good}x39 {bad}x{wait} {good}x5", {39: False, 39 + wait: False, 40 + wait: True, 41 + wait: False})
             for alert, (series, good, bad, wait) in CASES.items()]
    tests.append(scenario("HeliumNodeFlapping", f"node_up{{{NODE}}}", "1 0 1 0 1 0 1x40", {4: False, 6: True, 40: False}))
    assert len(tests) == len(alert_rules())
    (temp_dir / "tests.yaml").write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": tests}))
    result = subprocess.run(["promtool", "test", "rules", temp_dir / "tests.yaml"], capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
