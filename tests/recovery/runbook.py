"""Runs the command blocks of docs/runbooks.md.

A comment in a block selects the hosts for the commands after it. Only three things are replaced: paths, placeholders in
capitals, and the service manager (`systemctl` and `runuser`).
"""

import re
import shlex
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from deployment import MEMBERS, PEERS, Deployment
from launcher import ANNALS, ROOT, command

PAGE = ROOT / "docs/runbooks.md"
ANY_HOST = "# On any host"
UNITS = {"annals-transactor": MEMBERS, "annals-peer": PEERS}
# Matches every absolute path, so that no command can reach outside the directory of the test.
PATH = re.compile(r"(?<![^\s=>])/[\w./-]*")


def blocks(title: str) -> list[list[str]]:
    """The lines of each command block in a section, except those for Kubernetes."""
    _, heading, rest = PAGE.read_text().partition(f"\n### {title}\n")
    assert heading, f"{PAGE.name} has no section '{title}'"
    section = re.split(r"\n##+ ", rest)[0].replace("\\\n", "")
    found = [block for block in re.findall(r"\n\n((?: {4}.*\n)+)", f"\n{section}\n") if "kubectl" not in block]
    return [[line.strip() for line in block.splitlines()] for block in found]


@dataclass
class Runbook:
    """The remaining blocks of a section. `directory` is the working directory, and contains `/backups`."""

    remaining: list[list[str]]
    directory: Path
    member: str
    location: str

    def run_block(self, deployment: Deployment) -> None:
        """Runs the next block. Each command must succeed."""
        assert self.remaining, "the runbook has fewer blocks than the test expects"
        hosts = {
            ANY_HOST: [self.member],
            "# On that member": [self.member],
            "# On the survivor": [self.member],
            "# On each member": MEMBERS,
            "# On each peer server": PEERS,
        }
        selected = hosts[ANY_HOST]
        for line in self.remaining.pop(0):
            if line.startswith("#"):
                selected = hosts[line]
                continue
            for host in selected:
                self._run_line(deployment, host, line)

    def _run_line(self, deployment: Deployment, host: str, line: str) -> None:
        if line.startswith("systemctl "):
            return control_unit(deployment, host, *line.split()[1:])
        line = self._substitute(deployment, host, line.removeprefix("runuser -u annals -- "))
        if line.startswith("annals follow "):
            deployment.spawn("follow", ANNALS, "--profile", deployment.profile, *shlex.split(line)[1:])
        else:
            script = f'annals() {{ {shlex.quote(ANNALS)} "$@"; }}\n{line}'
            env = deployment.env | {"ANNALS_PROFILE": str(deployment.profile)}
            command("bash", "-c", script, env=env, cwd=self.directory)

    def _substitute(self, deployment: Deployment, host: str, line: str) -> str:
        paths = {
            "/var/lib/annals": deployment.volume(host),
            "/etc/annals/transactor.toml": deployment.directory / f"{host}.toml",
            "/backups": self.directory / "backups",
        }

        def local_path(match: re.Match[str]) -> str:
            prefix = next((path for path in paths if match[0].startswith(path)), None)
            assert prefix and ".." not in match[0], f"unknown path in: {line}"
            return shlex.quote(str(paths[prefix])) + match[0].removeprefix(prefix)

        return PATH.sub(local_path, line.replace("LOCATION", self.location).replace("NUMBER", host[-1]))


@contextmanager
def runbook(title: str, directory: Path, member: str = "", location: str = "") -> Iterator[Runbook]:
    """Yields a section, all of whose blocks the caller must run. `member` is the one that it is about."""
    steps = Runbook(blocks(title), directory, member or MEMBERS[0], location)
    yield steps
    assert not steps.remaining, f"'{title}' has commands that no test runs: {steps.remaining}"


def control_unit(deployment: Deployment, host: str, verb: str, unit: str) -> None:
    assert host in UNITS[unit] and verb in ("start", "stop"), f"cannot {verb} {unit} on {host}"
    if verb == "start":
        deployment.start([host])
    elif host in deployment.processes:
        deployment.kill(host, signal.SIGTERM)
