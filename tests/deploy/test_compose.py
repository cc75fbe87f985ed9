"""The containers of compose.yaml run, with the certificates that its first lines make; `clean-root` tries Docker."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from chart import Object
from containers import container
from launcher import ROOT, command
from pods import Cluster, needs_pods

FILE = ROOT / "deploy/compose.yaml"
SERVICES: dict[str, Object] = yaml.safe_load(FILE.read_text())["services"]


def certificates() -> Iterator[list[str]]:
    """The commands for certificates at the head of the file, loops written out."""
    for line in re.findall(r"^#   (.*run --rm cert.*)$", FILE.read_text(), re.MULTILINE):
        numbers = re.match(r"for n in ([\d ]+);", line)
        words = re.search(r"run --rm cert (.*?)(; done)?$", line)
        assert words
        for number in numbers[1].split() if numbers else [""]:
            yield words[1].replace("$n", number).split()


def test_compose_accepts_the_file() -> None:
    program = ["docker-compose"] if shutil.which("docker-compose") else ["docker", "compose"]
    if not shutil.which(program[0]) or subprocess.run([*program, "version"], capture_output=True).returncode:
        pytest.skip("install Docker Compose")
    names = command(*program, "--file", str(FILE), "--profile", "tools", "config", "--services")
    assert sorted(names.split()) == sorted(SERVICES)


def test_containers_are_read_only_and_ask_compose_to_write_no_file() -> None:
    for name, service in SERVICES.items():
        assert service["read_only"] and service["cap_drop"] == ["ALL"], name
        # Compose accepts those, and fails when it comes to copy them in.
        assert not service.keys() & {"configs", "secrets"}, name


@needs_pods
def test_the_compose_file_starts_a_cluster(tmp_path: Path) -> None:
    with Cluster(tmp_path) as cluster:
        cert = container(cluster, "cert", SERVICES["cert"])
        for arguments in certificates():
            # Pods work in the root, and containers in /data.
            cert.execute(*("/data" if word == "." else word for word in arguments))
        cert.stop()
        running = {name: container(cluster, name, service) for name, service in SERVICES.items() if name != "cert"}
        assert len(running) == 5
        for each in running.values():
            each.serve()
        running["peer-1"].execute("db", "create", "notes")
        assert "notes" in running["peer-2"].execute(*SERVICES["peer-2"]["healthcheck"]["test"][2:])
        assert ":db/ident" in running["peer-2"].execute("query", "notes", "[:find ?name :where [_ :db/ident ?name]]")
