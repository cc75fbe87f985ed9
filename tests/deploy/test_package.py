"""The contents of the packages that `deploy/package` builds. `clean-root` installs them and starts the units."""

import os
import platform
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from containers import program_with_few_symbols
from launcher import ROOT, Process, command
from pods import needs_pods

pytestmark = pytest.mark.skipif(not shutil.which("dpkg-deb"), reason="install dpkg")


@pytest.fixture(scope="module")
def dist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("dist")
    # Quickly, and for someone who keeps files private.
    quick = os.environ | {"DPKG_DEB_COMPRESSOR_TYPE": "none", "OLDEST_GLIBC": platform.libc_ver()[1]}
    program = program_with_few_symbols(folder)
    subprocess.run([ROOT / "deploy/package", folder, program], check=True, env=quick, umask=0o077)
    return folder


def only(folder: Path, pattern: str) -> str:
    (file,) = folder.glob(pattern)
    return str(file)


@pytest.fixture(scope="module")
def unpacked(dist: Path) -> Path:
    command("dpkg-deb", "--extract", only(dist, "*.deb"), str(dist / "root"))
    return dist / "root"


def test_all_versions_of_the_release_agree() -> None:
    command(str(ROOT / "deploy/release"), "--check")


def test_a_binary_that_needs_a_newer_glibc_than_debian_12_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "newer.c").write_text("int newer(void) { return 0; }")
    (tmp_path / "main.c").write_text("int newer(void); int main(void) { return newer(); }")
    (tmp_path / "versions").write_text("GLIBC_2.39 { newer; };")
    for arguments in ("-shared -Wl,--version-script=versions -o libnewer.so newer.c", "-o annals main.c -L. -lnewer"):
        subprocess.run(["cc", *arguments.split()], cwd=tmp_path, check=True)
    package = [ROOT / "deploy/package", tmp_path / "packages", tmp_path / "annals"]
    result = subprocess.run(package, capture_output=True, text=True, check=False)
    assert result.returncode == 65
    assert "needs glibc 2.39" in result.stderr
    assert not list((tmp_path / "packages").iterdir())


def test_the_package_has_manual_pages_completions_and_units_that_all_may_read(unpacked: Path) -> None:
    for part in ("usr/share/man/man1/annals-query.1.gz", "usr/share/bash-completion/completions/annals"):
        assert (unpacked / part).stat().st_size > 500
    for unit in ("annals-transactor.service", "annals-peer.service"):
        text = (unpacked / "usr/lib/systemd/system" / unit).read_text()
        assert "ExecStart=/usr/bin/annals " in text
        (page,) = re.findall(r"Documentation=man:(.*)\(1\)", text)
        assert (unpacked / f"usr/share/man/man1/{page}.1.gz").exists()
    assert {path.stat().st_mode & 0o777 for path in unpacked.rglob("*")} == {0o644, 0o755}


def test_the_symbols_are_apart_and_belong_to_the_program(dist: Path, unpacked: Path) -> None:
    program, symbols = str(unpacked / "usr/bin/annals"), only(dist, "*.debug")
    assert ".symtab" not in command("readelf", "--sections", program)
    assert ".symtab" in command("readelf", "--sections", symbols)
    ours, theirs = (re.findall(r"Build ID: (\w+)", command("readelf", "--notes", file)) for file in (program, symbols))
    assert ours and ours == theirs


def test_the_archive_is_for_usr_local(dist: Path, tmp_path: Path) -> None:
    command("tar", "-xf", only(dist, "*.tar.gz"), "-C", str(tmp_path), "--strip-components", "1")
    assert command(str(tmp_path / "bin/annals"), "--version").startswith("annals ")
    assert "ExecStart=/usr/local/bin/annals " in (tmp_path / "lib/systemd/system/annals-peer.service").read_text()


@needs_pods
def test_a_package_works_on_a_clean_root(unpacked: Path, tmp_path: Path) -> None:
    root = tmp_path / "root"
    command(str(ROOT / "deploy/rootfs"), str(unpacked / "usr/bin/annals"), str(root))
    inside = ["chroot", str(root), "/usr/bin/annals"]
    command("ip", "link", "set", "lo", "up")
    with Process([*inside, "dev", "--sample", "--data", "/data/dev"], tmp_path / "dev.log") as server:
        server.await_line("ready")
        query = "[:find (count ?r) . :where [?r :release/title]]"
        assert int(command(*inside, "--profile", "/data/dev/profile.toml", "query", "sample", query)) > 10
        server.stop()
