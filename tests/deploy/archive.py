"""The chart archive $ANNALS_CHART installs as docs/kubernetes.md describes. tests/release/run runs this."""

import os
import shlex
from pathlib import Path

from release import control_plane, needs_kubernetes

pytestmark = needs_kubernetes


def test_the_archive_installs_and_passes_its_own_test(tmp_path: Path) -> None:
    chart = shlex.quote(os.environ["ANNALS_CHART"])
    with control_plane(tmp_path) as release:
        release.shell(f"helm install annals {chart} --set image.repository=registry.example/annals --wait")
        release.cluster.expect_voters(3)
        release.cluster.annals("status")
        release.shell("helm test annals")
