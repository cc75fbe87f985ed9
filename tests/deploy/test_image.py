"""The image: its root file system serves as its user, and the Containerfile gives the same digest twice."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from containers import USER, container, program_with_few_symbols
from launcher import ROOT, command, wait_for
from name_server import name_server
from pods import Cluster, needs_pods

pytestmark = needs_pods

# What the Containerfile runs beside cargo. All are in Debian's base or come with gcc, as in the compiler's image.
TOOLS = "sh bash chmod chown dirname find install ldd mkdir objcopy sed strip touch"
RELEASES = ["query", "sample", "[:find (count ?r) . :where [?r :release/title]]"]


def test_the_user_of_the_image_serves_from_a_new_volume_and_finds_names_in_dns(tmp_path: Path) -> None:
    with Cluster(tmp_path) as cluster:
        assert [path.name for path in (cluster.image / "usr/bin").iterdir()] == ["annals"]
        words = ["dev", "--sample", "--data", "/data/dev", "--listen", "127.0.0.1:7071"]
        dev = container(cluster, "dev", {"command": words, "volumes": ["dev:/data"]})
        dev.serve()
        wait_for("annals dev is ready", lambda: "is ready" in dev.log("main") or bool(dev.processes[0].poll()))
        assert dev.processes[0].poll() is None, dev.log("main")
        # Its certificate is for the pod's name, which from now on only a name server knows.
        (cluster.folder / "hosts").write_text("")
        (cluster.image / "etc/resolv.conf").write_text("nameserver 10.96.0.1\n")
        profile = dev.volumes["dev"] / "dev/profile.toml"
        named, count = re.subn(r'"[^"]*:7071"', '"dev:7071"', profile.read_text())
        assert count
        profile.write_text(named)
        with name_server("10.96.0.1", 53, lambda: "127.0.0.1"):
            assert int(dev.execute("--profile", "/data/dev/profile.toml", *RELEASES)) > 10


def compiler(folder: Path) -> None:
    """A root that stands in for the compiler's image: tools of this machine, and a cargo that copies the program."""
    (folder / "usr/bin").mkdir(parents=True)
    (folder / "bin").symlink_to("usr/bin")
    program = program_with_few_symbols(folder)
    tools = [Path(shutil.copy(shutil.which(tool) or tool, folder / "usr/bin")) for tool in TOOLS.split()]
    loaded = subprocess.run(["ldd", program, *tools], capture_output=True, text=True).stdout
    # The loader needs its cache for a library outside its default directories.
    for library in {*re.findall(r"(/\S+) \(0x", loaded), "/etc/ld.so.cache"}:
        command("install", "-D", library, f"{folder}{library}")
    (folder / "usr/bin/cargo").write_text(f"#!/bin/sh\ninstall -D /{program.name} target/dist/annals\n")
    (folder / "usr/bin/cargo").chmod(0o755)


@pytest.mark.skipif(not shutil.which("buildah"), reason="install buildah")
def test_two_builds_give_one_digest(tmp_path: Path) -> None:
    if len(Path("/proc/self/uid_map").read_text().split()[2]) <= 5:
        pytest.skip("only root can give files to the image's user")

    def buildah(*words: str) -> str:
        storage = ["--root", str(tmp_path / "storage"), "--runroot", str(tmp_path / "run"), "--storage-driver", "vfs"]
        return command("buildah", *storage, *words).strip()

    def build(name: str, umask: int) -> Path:
        """From a new checkout, of what is read without a compiler."""
        tree = tmp_path / name
        shutil.copytree(ROOT / "deploy", tree / "deploy", copy_function=shutil.copy)
        shutil.copy(ROOT / "LICENSE", tree)
        (tree / "LICENSE").chmod(0o666 & ~umask)
        options = [
            "--isolation",
            "chroot",
            "--pull-never",
            "--build-arg",
            "RUST=localhost/compiler",
            "--timestamp",
            "0",
        ]
        buildah(
            "build", "--no-cache", *options, "--tag", "annals", "--file", str(tree / "deploy/Containerfile"), str(tree)
        )
        return Path(buildah("mount", buildah("from", "--pull-never", "annals")))

    def built() -> tuple[str, dict[str, object]]:
        facts = json.loads(buildah("inspect", "--type", "image", "annals"))
        return facts["FromImageDigest"], facts["OCIv1"]["config"]

    base = buildah("from", "scratch")
    compiler(Path(buildah("mount", base)))
    buildah("commit", "--rm", base, "compiler")
    root = build("first", 0o022)
    digest, config = built()
    assert (config["User"], config["WorkingDir"]) == (f"{USER}:{USER}", "/data")
    assert (root / "data").stat().st_uid == USER
    assert command("chroot", f"--userspec={USER}", str(root), "/usr/bin/annals", "--version").startswith("annals ")
    build("second", 0o077)
    assert built()[0] == digest
    shutil.rmtree(tmp_path / "storage")
