"""The Kustomize base is rendered from the chart, contains no keys, and accepts overlays."""

import os
from pathlib import Path

import pytest
import yaml

from chart import APP_VERSION, Objects
from kubernetes import PROGRAMS
from launcher import ENVIRONMENT, ROOT, command, run

pytestmark = pytest.mark.skipif(not (PROGRAMS / "kubectl").exists(), reason="install micromamba")

BASE = ROOT / "deploy/kustomize/base"
WITH_PROGRAMS = ENVIRONMENT | {"PATH": f"{PROGRAMS}:{os.environ['PATH']}"}


def test_an_overlay_changes_the_base(tmp_path: Path) -> None:
    command(BASE, tmp_path / "base", "books", "--set", "peer.replicas=4", env=WITH_PROGRAMS)
    overlay = {"resources": ["base"], "images": [{"name": "annals", "newName": "registry.example/annals"}]}
    (tmp_path / "kustomization.yaml").write_text(yaml.safe_dump(overlay))
    objects = Objects(yaml.safe_load_all(command(PROGRAMS / "kubectl", "kustomize", tmp_path)))
    assert objects.one("Deployment", "annals-peer")["spec"]["replicas"] == 4
    images = [pod["spec"]["containers"][0]["image"] for pod in objects.pods()]
    assert images == 2 * [f"registry.example/annals:{APP_VERSION}"]
    assert {item["metadata"]["namespace"] for item in objects} == {"books"}
    assert objects.of("Certificate") and not objects.of("Secret")


def test_a_base_with_keys_is_refused(tmp_path: Path) -> None:
    made = run(BASE, tmp_path / "base", "books", "--set", "tls.mode=generated", env=WITH_PROGRAMS)
    assert made.returncode == 1 and b"private keys" in made.stderr and not (tmp_path / "base").exists()
