"""Clusters whose store is a bucket, and backups in a bucket and on a web server. The bucket fails intermittently."""

import ssl
import urllib.request
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from bucket import Healthy, bucket
from launcher import ANNALS, ROOT, TIMEOUT_SECONDS, Handler, Servers, serve, wait_for
from server import Faults

COUNT = "[:find (count ?e) . :where [?e :row/number]]"
SCHEMA = "[{:db/ident :row/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]"
ROWS = 40_000
FROZEN = ROOT / "tests/compatibility/format-4"


def metrics(cluster: Servers) -> dict[str, float]:
    """Every sample of all processes, by name and labels, summed."""
    context = ssl.create_default_context(cafile=cluster.ca)
    context.load_cert_chain(cluster.ca.with_name("client-admin.pem"), cluster.ca.with_name("client-admin.key"))
    samples = defaultdict[str, float](float)
    for address in cluster.addresses.values():
        with urllib.request.urlopen(f"https://{address}/metrics", context=context, timeout=TIMEOUT_SECONDS) as response:
            for line in response.read().decode().splitlines():
                if not line.startswith("#"):
                    name, value = line.rsplit(" ", 1)
                    samples[name] += float(value)
    return samples


def files(directory: Path) -> type[Handler]:
    """A web server that does not list directories."""

    class Files(Handler):
        def do_GET(self) -> None:
            path = directory / self.path[1:].partition("?")[0]
            if path.is_file():
                self.respond(200, path.read_bytes())
            else:
                self.respond(403 if path.is_dir() else 404)

        do_HEAD = do_GET

    return Files


def write_while_credentials_are_expired(cluster: Servers, faults: Faults, backups: str) -> None:
    """A reader is told why it cannot read; what the group needs the bucket for waits until they are renewed."""
    faults.expired = True
    rejected = cluster.run("backup", "list", backups)
    assert rejected.returncode != 0 and b"ExpiredToken" in rejected.stderr, rejected.stderr

    def renew_during(*arguments: str, input: str = "") -> None:
        faults.expired, before = True, faults.seen["expired"]
        with ThreadPoolExecutor() as pool:
            done = pool.submit(cluster.annals, *arguments, input=input)
            wait_for("it has retried", lambda: faults.seen["expired"] >= before + 3 or done.done())
            faults.expired = False
            done.result()

    renew_during("transact", "rows", input="[{:row/number -1}]")
    renew_during("fork", "rows", "later")


def test_a_cluster_and_its_backups_survive_a_failing_bucket(tmp_path: Path) -> None:
    faults = Faults()
    with (
        bucket(faults) as store,
        store.cluster(tmp_path) as cluster,
        serve(files(tmp_path)) as web,
    ):
        backups, copy = f"{store.url}-backups", f"{store.url}-copy"
        cluster.annals("db", "create", "rows")
        cluster.annals("transact", "rows", input=SCHEMA)
        (tmp_path / "rows.edn").write_text("[" + "".join(f"{{:row/number {number}}}\n" for number in range(ROWS)) + "]")
        cluster.annals("import", "rows", "rows.edn")
        cluster.annals("backup", "rows", backups)

        # All that the peer server reads from now on comes from the bucket.
        cluster.stop()
        cluster.restart()
        assert int(cluster.annals("query", "rows", COUNT)) == ROWS
        write_while_credentials_are_expired(cluster, faults, backups)
        cluster.annals("backup", "rows", backups)
        cluster.annals("backup", "list", backups)
        cluster.annals("restore", backups, "rows", "--as", "earlier", "--t", "2")
        cluster.annals("backup", "rows", tmp_path / "backup")
        cluster.annals("clone", "cluster", copy)
        cluster.annals("transact", "rows", input="[{:row/number -2}]")
        cluster.spawn("follow", ANNALS, "--profile", cluster.profile, "follow", "cluster", copy).await_line("rows ")
        cluster.kill("follow")
        cluster.annals("clone", copy, tmp_path / "copy")
        cluster.annals("gc", "--dry-run")
        samples = metrics(cluster)
        for moved in (
            'annals_segments_read_total{from="store"}',
            'annals_segment_read_bytes_total{from="store"}',
            'annals_bucket_requests_total{request="get",outcome="done"}',
            'annals_bucket_requests_total{request="put",outcome="done"}',
            'annals_bucket_bytes_total{request="get"}',
            "annals_bucket_seconds_total",
        ):
            assert samples[moved] > 0, moved
        cluster.stop()

        def check(location: str) -> None:
            expected = ROWS + (2 if location.endswith("copy") else 1)
            assert int(cluster.annals("--store", location, "query", "rows", COUNT)) == expected, location
            cluster.annals("verify", location)

        # Concurrently, because the commands mostly wait for their retries.
        with ThreadPoolExecutor(6) as pool:
            list(pool.map(check, [str(tmp_path / "copy"), copy, f"{web}/copy", backups, store.url, f"{web}/backup"]))
        cluster.annals("backup", "prune", backups, "--keep", "1")
        cluster.annals("verify", backups)


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_backup_is_restored_into_a_new_cluster_on_an_empty_prefix(tmp_path: Path, nodes: int) -> None:
    with bucket(Faults()) as store, store.cluster(tmp_path, nodes) as cluster:
        run, later = cluster.annals, f"{store.url}-later"
        run("restore", FROZEN / "backup", "things")
        expected = (FROZEN / "answers/things.log").read_text()
        assert run("log", "things") == expected
        assert run("--store", store.url, "log", "things") == expected
        run("transact", "things", input='[{:db/doc "after the restore"}]')
        run("backup", "things", later)
        assert run("--store", later, "log", "things") == run("log", "things") != expected


def test_a_bucket_of_an_earlier_release_gets_the_rules_only_once_it_is_marked_private(tmp_path: Path) -> None:
    with bucket(Healthy()) as store, store.cluster(tmp_path) as cluster:
        frozen, backup = ROOT / "tests/compatibility/format-12/backup", replace(store, url=f"{store.url}-backup")
        for file in frozen.rglob("*"):
            if file.is_file():
                assert backup.create_object(str(file.relative_to(frozen)), file.read_bytes()) == 200
        cluster.annals("restore", "--all", backup.url, "--access", "none")
        # Without rules, there is nothing to expose.
        cluster.annals("backup", "--all", backup.url)
        cluster.annals("access", "cert", "revoke", "abc123", "--force")
        for command in ("backup", "--all"), ("clone", "cluster"), ("follow", "cluster"):
            rejected = cluster.run(*command, backup.url)
            assert rejected.returncode != 0
            assert b"annals backup mark-private" in rejected.stderr
        cluster.annals("backup", "mark-private", backup.url)
        cluster.annals("backup", "--all", backup.url)
