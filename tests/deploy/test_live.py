"""The values for the limits of live queries."""

from pathlib import Path

import helm_python as helm
import pytest

from chart import Object, render, settings
from test_access import check_settings

LIVE = {
    "subscriptions": 2_000_000,
    "memory": "3Gi",
    "rows": 10,
    "reads": 20,
    "timeoutMs": 30,
    "perPrincipal": {"subscriptions": 40, "memory": "64Mi"},
}


def test_defaults_are_left_to_the_server() -> None:
    assert not settings(render()).keys() & {"live", "quotas"}


def test_the_server_accepts_the_limits_next_to_other_quotas(tmp_path: Path) -> None:
    objects = render({"live": LIVE, "peer": {"config": {"quotas": {"queue": 5}}}})
    live = {"subscriptions": 2_000_000, "memory": 3 << 30, "rows": 10, "reads": 20, "timeout_ms": 30}
    assert settings(objects)["live"] == live
    assert settings(objects)["quotas"] == {"subscriptions": 40, "subscription_memory": 64 << 20, "queue": 5}
    check_settings(objects, tmp_path)


@pytest.mark.parametrize("live", [{"memory": "3 GB"}, {"rows": -1}, {"perPrincipal": {"rows": 1}}])
def test_invalid_limits_are_rejected(live: Object) -> None:
    with pytest.raises(helm.HelmError, match="live"):
        render({"live": live})
