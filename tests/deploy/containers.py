"""Containers as Docker runs them, made of the pods of `pods.py`: a read-only root, the image's user, named volumes."""

import os
import shutil
from pathlib import Path

from chart import Object
from launcher import ANNALS, command
from pods import Cluster, Pod

USER = 65532


def program_with_few_symbols(folder: Path) -> Path:
    """The program under test with the names of its functions, but not the lines, which take long to pack."""
    program = folder / "annals"
    command("strip", "--strip-debug", "-o", str(program), ANNALS)
    return program


def container(cluster: Cluster, name: str, service: Object) -> Pod:
    """A service, in the words of Compose, as a pod that is not started yet."""
    mounts: list[Object] = []
    for text in service.get("volumes", []):
        volume, path, *mode = text.split(":")
        new_volume(cluster, volume, path)
        mounts.append({"name": volume, "mountPath": path, "readOnly": mode == ["ro"]})
    only = {
        "name": "main",
        "command": service.get("entrypoint", ["/usr/bin/annals"]),
        "args": service.get("command", []),
        "env": [{"name": key, "value": value} for key, value in service.get("environment", {}).items()],
        "securityContext": {"runAsUser": USER, "runAsGroup": USER, "readOnlyRootFilesystem": True},
        "volumeMounts": [*mounts, {"name": "tmp", "mountPath": "/tmp"}],
    }
    temporary = {"name": "tmp", "emptyDir": {}}
    spec = {"containers": [only], "volumes": [temporary], "securityContext": {}, "terminationGracePeriodSeconds": 30}
    return Pod(cluster, name, {"spec": spec}, {mount["name"]: mount["name"] for mount in mounts})


def new_volume(cluster: Cluster, name: str, path: str) -> None:
    """A volume takes the owner of the image's folder that it is first mounted on; without one it is root's."""
    volume, below = cluster.folder / "claims" / name, cluster.image / path.lstrip("/")
    if volume.exists():
        return
    volume.mkdir(parents=True, mode=0o755)
    if below.exists():
        shutil.copymode(below, volume)
        os.chown(volume, below.stat().st_uid, below.stat().st_gid)
