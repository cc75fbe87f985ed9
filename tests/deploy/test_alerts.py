"""Alerts and the dashboard: their metrics exist, and each alert fires only under its own condition."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from chart import CHART, render
from launcher import ROOT, command

ALERTS = CHART / "files/alerts.yaml"
DASHBOARD = CHART / "files/dashboard.json"
CASES = Path(__file__).with_name("alerts.test.yaml")

needs_promtool = pytest.mark.skipif(not shutil.which("promtool"), reason="install Prometheus")


def alerts() -> list[dict[str, Any]]:
    return [rule for group in yaml.safe_load(ALERTS.read_text())["groups"] for rule in group["rules"]]


def panels() -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(DASHBOARD.read_text())["panels"]
    return found


def expressions() -> list[str]:
    return [target["expr"] for panel in panels() for target in panel["targets"]]


def metrics(text: str) -> set[str]:
    """The metrics that a text names; a histogram by its own name."""
    return {re.sub("_(bucket|sum|count)$", "", name) for name in re.findall(r"\bannals_[a-z_]+", text)}


def test_every_metric_is_documented() -> None:
    page = metrics((ROOT / "docs/metrics.md").read_text())
    named = metrics(" ".join([rule["expr"] for rule in alerts()] + expressions()))
    assert len(named) > 20 and not named - page


def test_every_alert_has_a_runbook_and_a_case() -> None:
    runbooks = (ROOT / "docs/runbooks.md").read_text()
    cases = yaml.safe_load(CASES.read_text())["tests"]
    raised = {case["alertname"] for test in cases[:-1] for case in test["alert_rule_test"]}
    silent = {case["alertname"] for case in cases[-1]["alert_rule_test"] if not case["exp_alerts"]}
    for rule in alerts():
        assert f"\n### {rule['alert']}\n" in runbooks, f"docs/runbooks.md says nothing of {rule['alert']}"
        assert rule["alert"] in raised & silent, f"{CASES.name} has no case of {rule['alert']}"


def test_the_alert_for_an_unfinalized_upgrade_has_the_latest_cluster_version() -> None:
    sources = "".join(file.read_text() for file in (ROOT / "proto/transport/src").rglob("*.rs"))
    (version,) = re.findall(r"const CLUSTER_VERSION: u32 = (\d+);", sources)
    assert f"(annals_cluster_version) < {version}\n" in ALERTS.read_text()


def run_cases(directory: Path, rules: dict[str, Any], cases: list[dict[str, Any]]) -> None:
    """Evaluates only the alerts that a case checks, because some cases last more than a day."""
    (group,) = rules["groups"]
    for case in cases:
        names = {test["alertname"] for test in case["alert_rule_test"]}
        # promtool would also compare the annotations, whose wording may change.
        checked = [rule | {"annotations": {}} for rule in group["rules"] if rule["alert"] in names]
        (directory / "alerts.yaml").write_text(yaml.safe_dump({"groups": [group | {"rules": checked}]}))
        (directory / "cases.yaml").write_text(yaml.safe_dump({"rule_files": ["alerts.yaml"], "tests": [case]}))
        command("promtool", "test", "rules", directory / "cases.yaml")


@needs_promtool
def test_alerts_are_raised_when_they_should_and_only_then(tmp_path: Path) -> None:
    command("promtool", "check", "rules", str(ALERTS))
    # As strings, because the series 0x10 is not a hexadecimal number.
    cases = yaml.load(CASES.read_text(), yaml.BaseLoader)["tests"]
    run_cases(tmp_path, yaml.safe_load(ALERTS.read_text()), cases)


@needs_promtool
@pytest.mark.parametrize("monitor", ["serviceMonitor", "podMonitor"])
def test_a_release_without_any_target_has_no_leader(tmp_path: Path, monitor: str) -> None:
    objects = render({"monitoring": {"rules": {"enabled": True}, monitor: {"enabled": True}}})
    fired = [{"exp_labels": {"namespace": "db", "annals": "annals", "severity": "critical"}}]
    tests = [
        {
            "interval": "1m",
            "input_series": [{"series": f'annals_raft_is_leader{{namespace="db", annals="{name}"}}', "values": "1x9"}],
            "alert_rule_test": [{"alertname": "AnnalsNoLeader", "eval_time": "5m", "exp_alerts": expected}],
        }
        for name, expected in (("staging", fired), ("annals", []))
    ]
    run_cases(tmp_path, objects.one("PrometheusRule", "annals")["spec"], tests)


@needs_promtool
@pytest.mark.parametrize(
    "names", [{}, {"fullnameOverride": "orders", "namespaceOverride": "shop"}, {"nameOverride": 50 * "x"}]
)
@pytest.mark.parametrize("metric", ["kube_cronjob_created", "kube_cronjob_status_last_successful_time"])
def test_the_backup_alert_selects_only_the_cronjob_of_its_release(
    tmp_path: Path, names: dict[str, Any], metric: str
) -> None:
    objects = render(names | {"backup": {"enabled": True}, "monitoring": {"rules": {"enabled": True}}})
    (cronjob,), (rules,) = objects.of("CronJob"), objects.of("PrometheusRule")
    namespace, name = cronjob["metadata"]["namespace"], cronjob["metadata"]["name"]
    jobs = [(namespace, name), ("other", name), (namespace, "other-annals-backup")]
    fired = [{"exp_labels": {"namespace": namespace, "cronjob": name, "severity": "critical"}}]
    series = [f'{metric}{{namespace="{space}", cronjob="{job}"}}' for space, job in jobs]
    case = {
        "interval": "1m",
        "input_series": [{"series": each, "values": "-1000000x10"} for each in series],
        "alert_rule_test": [{"alertname": "AnnalsBackupOld", "eval_time": "9m", "exp_alerts": fired}],
    }
    run_cases(tmp_path, rules["spec"], [case])


@needs_promtool
def test_the_dashboard_asks_what_prometheus_understands(tmp_path: Path) -> None:
    asked = [text.replace("$__rate_interval", "1m") for text in expressions()]
    rules = [{"record": f"panel_{at}", "expr": expression} for at, expression in enumerate(asked)]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}))
    command("promtool", "check", "rules", str(tmp_path / "rules.yaml"))


def test_no_panel_lies_on_another() -> None:
    taken: set[tuple[int, int]] = set()
    for panel in panels():
        place = panel["gridPos"]
        cells = {(place["x"] + x, place["y"] + y) for x in range(place["w"]) for y in range(place["h"])}
        assert not taken & cells and place["x"] + place["w"] <= 24, panel["title"]
        taken |= cells
