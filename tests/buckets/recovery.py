"""Disaster recovery: a backup is restored into new clusters whose store is an empty bucket prefix.

recovery.py ANNALS FOLDER
"""

import os
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from subprocess import PIPE

from server import faulty_s3

FROZEN = Path(__file__).parent.parent / "compatibility" / "format-4"


def configure(annals: str, folder: Path, members: int) -> None:
    """Has `annals dev` write certificates, configuration files and a profile, and discards its data."""
    command = [annals, "dev", "--nodes", str(members), "--peers", "2", "--listen", "127.0.0.1:0", "--data", str(folder)]
    with subprocess.Popen(command, stdout=PIPE, stderr=subprocess.DEVNULL, text=True) as dev:
        assert dev.stdout and any("is ready" in line for line in dev.stdout), "the cluster did not start"
        # A clean stop removes the profile.
        profile = (folder / "profile.toml").read_text()
        dev.terminate()
        dev.wait(timeout=60)
    (folder / "profile.toml").write_text(profile)
    for n in range(1, members + 1):
        shutil.rmtree(folder / f"node-{n}")


def recover(annals: str, folder: Path, members: int, environment: dict[str, str]) -> None:
    client = environment | {"ANNALS_PROFILE": str(folder / "profile.toml")}

    def run(*arguments: str, text: str | None = None) -> str:
        command = [annals, *arguments]
        done = subprocess.run(command, env=client, input=text, capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, f"{' '.join(command)}: {done.stdout}{done.stderr}"
        return done.stdout

    store, later = f"s3://annals/store-{members}", f"s3://annals/later-{members}"
    configure(annals, folder, members)
    servers = [("transactor", f"node-{n}") for n in range(1, members + 1)] + [("peer-server", "peer-2")]
    with ExitStack() as stack:
        outputs = []
        for role, name in servers:
            command = [annals, "--log-level", "warn", role, "--config", str(folder / f"{name}.toml")]
            server = subprocess.Popen(command, env=environment | {"ANNALS_STORE": store}, stdout=PIPE, text=True)
            stack.enter_context(server)
            stack.callback(server.kill)
            outputs.append(server.stdout)
        assert all(output and output.readline().startswith("ready at ") for output in outputs)
        run("restore", str(FROZEN / "backup"), "things")
        expected = (FROZEN / "answers" / "things.log").read_text()
        assert run("log", "things") == expected
        assert run("--store", store, "log", "things") == expected
        run("transact", "things", text='[{:db/doc "after the restore"}]')
        run("backup", "things", later)
        assert run("--store", later, "log", "things") == run("log", "things") != expected


def main(annals: str, folder: Path) -> None:
    with faulty_s3("annals") as (url, _):
        credentials = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_REGION": "us-east-1"}
        environment = os.environ | credentials | {"AWS_ENDPOINT_URL": url}
        for members in (1, 3):
            recover(annals, folder / f"recovery-{members}", members, environment)


main(sys.argv[1], Path(sys.argv[2]))
