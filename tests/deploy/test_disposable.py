"""The end-to-end test uses only the cluster that it is given."""

from pathlib import Path

import pytest

from disposable import DisposableCluster
from launcher import ENVIRONMENT, ROOT, command


def test_it_is_skipped_without_its_own_variable(tmp_path: Path) -> None:
    environment = ENVIRONMENT | {"HOME": str(tmp_path), "KUBECONFIG": str(tmp_path / "config")}
    assert command(ROOT / "tests/deploy/end-to-end", env=environment).startswith("SKIPPED the chart on a kubelet")


@pytest.mark.parametrize(("name", "reason"), [("link", "is the default kubeconfig"), ("missing", "is not a file")])
def test_it_rejects_the_default_kubeconfig(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, reason: str
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".kube").mkdir()
    (tmp_path / ".kube/config").touch()
    (tmp_path / "link").symlink_to(".kube/config")
    with pytest.raises(AssertionError, match=reason):
        DisposableCluster(tmp_path / name, tmp_path)
