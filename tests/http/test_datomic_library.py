"""Datomic's own client library against Annals: the programs in datomic/, and the migration script."""

import re
from functools import partial

import pytest

from cluster import PAIR_KEY, PAIR_SECRET
from datomic_client import round_robin
from launcher import ROOT, command, run
from plugin import program

pytestmark = pytest.mark.full

PROGRAMS = ROOT / "tests/http/datomic"


def clojure_of(pom, directory):
    """Returns a function that runs a script with its arguments, which must succeed, and returns its output."""
    java, file = program("java"), directory / "classpath"
    maven = [program("mvn"), "-B", "-q", "-f", pom, "dependency:build-classpath", f"-Dmdep.outputFile={file}"]
    if run(*maven, seconds=None).returncode != 0:
        pytest.skip(f"Maven cannot download the dependencies of {pom}")
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", file.read_text()]
    return partial(command, java, *options, "clojure.main", seconds=900)


@pytest.fixture(scope="module")
def clojure(tmp_path_factory):
    return clojure_of(ROOT / "client/datomic/pom.xml", tmp_path_factory.mktemp("maven"))


def check_library(clojure, cluster, endpoint):
    databases = [cluster.create_database(), cluster.create_database()]
    output = clojure(PROGRAMS / "library.clj", endpoint.address, PAIR_KEY, PAIR_SECRET, cluster.ca, *databases)
    assert re.search(r"^1\d\d passed, 0 failed$", output, re.MULTILINE), output


def test_the_expectations_hold_for_datomic_local(clojure):
    assert "passed, 0 failed" in clojure(PROGRAMS / "library.clj", "local")


def test_one_peer_server(clojure, cluster):
    check_library(clojure, cluster, cluster.main)


def test_a_different_peer_server_for_every_request(clojure, cluster):
    with round_robin(cluster) as proxy:
        check_library(clojure, cluster, proxy)


def test_a_peer_server_is_killed_between_chunks(clojure, cluster):
    def kill_once(op, previous):
        if op == "next" and all(peer.is_running for peer in cluster.peers):
            previous.kill()

    with round_robin(cluster, kill_once) as proxy:
        check_library(clojure, cluster, proxy)
    assert not all(peer.is_running for peer in cluster.peers)


def test_a_migrated_database_has_the_same_history(clojure, server, database, tmp_path):
    source, target, ids = (tmp_path / name for name in ("source.edn", "target.edn", "ids.csv"))
    source.write_text(f'{{:server-type :datomic-local :system "s" :storage-dir "{tmp_path}" :db-name "ships"}}')
    target.write_text(
        f'{{:server-type :peer-server :endpoint "{server.main.address}" :access-key "{PAIR_KEY}"'
        f' :secret "{PAIR_SECRET}" :trust-certs [#file "{server.ca}"] :db-name "{database}"}}'
    )
    clojure(PROGRAMS / "source.clj", "fill", source)
    assert "copied 7 transactions" in clojure(ROOT / "client/datomic/migrate.clj", source, target, ids)
    compared = clojure(PROGRAMS / "source.clj", "compare", source, target, ids)
    assert re.search(r"\{:missing nil, :extra nil, :same \d\d, :by-value \[45 1000\]\}", compared), compared
