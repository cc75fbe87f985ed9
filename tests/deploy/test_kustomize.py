"""The Kustomize base is rendered from the chart, contains no keys, and accepts overlays."""

import os
import subprocess
from pathlib import Path

import pytest
import yaml

from chart import Objects
from kubernetes import PROGRAMS
from launcher import ROOT

pytestmark = pytest.mark.skipif(
    not (PROGRAMS / "kubectl").exists(), reason="install micromamba, or run install-kubernetes"
)


def run(*words: str | Path) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"PATH": f"{PROGRAMS}:{os.environ['PATH']}"}
    return subprocess.run(words, env=environment, text=True, capture_output=True)


def test_an_overlay_changes_the_base(tmp_path: Path) -> None:
    made = run(ROOT / "deploy/kustomize/base", tmp_path / "base", "books", "--set", "peer.replicas=4")
    assert made.returncode == 0, made.stderr
    overlay = {"resources": ["base"], "images": [{"name": "annals", "newName": "registry.example/annals"}]}
    (tmp_path / "kustomization.yaml").write_text(yaml.safe_dump(overlay))
    objects = Objects(yaml.safe_load_all(run("kubectl", "kustomize", tmp_path).stdout))
    assert objects.one("Deployment", "annals-peer")["spec"]["replicas"] == 4
    assert [pod["spec"]["containers"][0]["image"] for pod in objects.pods()] == 2 * ["registry.example/annals:0.0.1"]
    assert {item["metadata"]["namespace"] for item in objects} == {"books"}
    assert objects.of("Certificate") and not objects.of("Secret")


def test_a_base_with_keys_is_refused(tmp_path: Path) -> None:
    made = run(ROOT / "deploy/kustomize/base", tmp_path / "base", "books", "--set", "tls.mode=generated")
    assert made.returncode == 1 and "private keys" in made.stderr and not (tmp_path / "base").exists()
