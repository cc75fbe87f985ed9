"""A cluster whose store is a bucket, backups in a bucket and behind a web server, while the bucket fails now and then.

check.py ANNALS FOLDER
"""

import os
import ssl
import subprocess
import sys
import threading
import time
import urllib.request
from contextlib import ExitStack
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from server import Faults, faulty_s3

COUNT = "[:find (count ?e) . :where [?e :row/number]]"
SCHEMA = "[{:db/ident :row/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]"
ROWS = 40_000


class Cluster:
    """One transactor and one peer server, each a process."""

    def __init__(self, annals: str, folder: Path, store: str, environment: dict[str, str]) -> None:
        self.annals, self.folder, self.environment = annals, folder, environment
        folder.mkdir(parents=True)
        self.run("cert", "ca", "--cluster", "objects", "--dir", str(folder))
        for name in ("node-1", "peer-1"):
            self.run("cert", "node", name, "--dir", str(folder))
        self.run("cert", "client", "me", "--dir", str(folder))
        self.settings = f'cluster_id = "objects"\nlisten = "127.0.0.1:0"\nstore = "{store}"\n'
        self.processes: list[subprocess.Popen[str]] = []
        self.start()

    def run(self, *arguments: str, text: str | None = None) -> str:
        command = [self.annals, *arguments]
        done = subprocess.run(command, env=self.environment, input=text, capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, f"{' '.join(command)}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    def start(self) -> None:
        settings = 'node_id = 1\ndata_dir = "data"\n[index]\nretain_seconds = 1\n'
        transactor = self.process("transactor", "node-1", settings)
        peer = self.process(
            "peer-server", "peer-1", f'id = "peer-1"\ntransactors = ["{transactor}"]\n[cache]\ndisk = "1GiB"\n'
        )
        self.endpoints = [transactor, peer]
        profile = self.folder / "profile.toml"
        profile.write_text(
            f'endpoints = ["{peer}"]\ntransactors = ["{transactor}"]\n'
            'ca = "ca.pem"\ncert = "client-me.pem"\nkey = "client-me.key"\n'
        )
        self.environment["ANNALS_PROFILE"] = str(profile)

    def process(self, role: str, name: str, settings: str) -> str:
        """Starts it, and answers where it listens once it is ready."""
        config = self.folder / f"{name}.toml"
        tls = f'[tls]\nca = "ca.pem"\ncert = "node-{name}.pem"\nkey = "node-{name}.key"\n'
        config.write_text(self.settings + settings + tls)
        command = [self.annals, "--log-level", "warn", role, "--config", str(config)]
        process = subprocess.Popen(command, env=self.environment, stdout=subprocess.PIPE, text=True)
        self.processes.append(process)
        assert process.stdout
        ready = process.stdout.readline()
        assert ready.startswith("ready at "), f"{name} ended: {process.wait()}"
        return str(ready.split()[-1])

    def metrics(self) -> dict[str, float]:
        """Every sample of both processes, by name and labels, summed."""
        context = ssl.create_default_context(cafile=str(self.folder / "ca.pem"))
        context.load_cert_chain(self.folder / "client-me.pem", self.folder / "client-me.key")
        samples: dict[str, float] = {}
        for endpoint in self.endpoints:
            with urllib.request.urlopen(f"https://{endpoint}/metrics", context=context, timeout=60) as answer:
                for line in answer.read().decode().splitlines():
                    if not line.startswith("#"):
                        name, value = line.rsplit(" ", 1)
                        samples[name] = samples.get(name, 0.0) + float(value)
        return samples

    def kill(self) -> None:
        for process in self.processes:
            process.kill()

    def stop(self) -> None:
        for process in self.processes:
            process.terminate()
        assert [process.wait(timeout=60) for process in self.processes] == [0] * len(self.processes)
        self.processes = []


def web_server(folder: Path) -> ThreadingHTTPServer:
    class Silent(SimpleHTTPRequestHandler):
        def log_message(self, format: str, *args: object) -> None:
            pass

        def list_directory(self, path: str | os.PathLike[str]) -> None:
            self.send_error(403)

    server = ThreadingHTTPServer(("127.0.0.1", 0), partial(Silent, directory=str(folder)))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


def write_while_credentials_are_expired(cluster: Cluster, faults: Faults) -> None:
    """A reader is told why it cannot read; what the group needs the bucket for waits until they are renewed."""
    faults.expired = True
    command = [cluster.annals, "backup", "list", "s3://annals/backups"]
    refused = subprocess.run(command, env=cluster.environment, capture_output=True, text=True, timeout=300)
    assert refused.returncode != 0 and "ExpiredToken" in refused.stderr, refused.stderr
    row = cluster.folder / "row.edn"
    row.write_text("[{:row/number -1}]")
    for arguments in (["transact", "rows", str(row)], ["fork", "rows", "later"]):
        faults.expired, before = True, faults.seen["expired"]
        with subprocess.Popen([cluster.annals, *arguments], env=cluster.environment) as waiting:
            while faults.seen["expired"] < before + 3 and waiting.poll() is None:
                time.sleep(0.05)
            faults.expired = False
            assert waiting.wait(timeout=300) == 0


def follow(cluster: Cluster, place: str) -> None:
    """Until it has copied something of the database `rows`."""
    command = [cluster.annals, "follow", "cluster", place]
    with subprocess.Popen(command, env=cluster.environment, stdout=subprocess.PIPE, text=True) as follower:
        assert follower.stdout
        print(next(line for line in follower.stdout if line.startswith("rows ")), end="")
        follower.kill()


def main(annals: str, folder: Path) -> None:
    with ExitStack() as stack:
        url, faults = stack.enter_context(faulty_s3("annals"))
        environment = os.environ | {
            "AWS_ENDPOINT_URL": url,
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_REGION": "us-east-1",
        }
        cluster = Cluster(annals, folder / "cluster", "s3://annals/store", environment)
        stack.callback(cluster.kill)
        cluster.run("db", "create", "rows")
        rows = "".join(f"{{:row/number {number}}}\n" for number in range(ROWS))
        cluster.run("transact", "rows", text=SCHEMA)
        (folder / "rows.edn").write_text(f"[{rows}]")
        cluster.run("import", "rows", str(folder / "rows.edn"))
        print(cluster.run("backup", "rows", "s3://annals/backups"))

        # All that the peer server reads from now on comes from the bucket.
        cluster.stop()
        cluster.start()
        assert cluster.run("query", "rows", COUNT) == str(ROWS)
        write_while_credentials_are_expired(cluster, faults)
        print(cluster.run("backup", "rows", "s3://annals/backups"))
        print(cluster.run("backup", "list", "s3://annals/backups"))
        print(cluster.run("restore", "s3://annals/backups", "rows", "--as", "earlier", "--t", "2"))
        print(cluster.run("backup", "rows", str(folder / "backup")))
        print(cluster.run("clone", "cluster", "s3://annals/copy"))
        cluster.run("transact", "rows", text="[{:row/number -2}]")
        follow(cluster, "s3://annals/copy")
        print(cluster.run("clone", "s3://annals/copy", str(folder / "copy")))
        print(cluster.run("gc"))
        samples = cluster.metrics()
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

        served = web_server(folder)
        stack.callback(served.shutdown)
        web = f"http://127.0.0.1:{served.server_port}"
        copies = (str(folder / "copy"), "s3://annals/copy", f"{web}/copy")
        for place in (*copies, "s3://annals/backups", "s3://annals/store", f"{web}/backup"):
            rows_there = ROWS + (2 if place in copies else 1)
            assert cluster.run("--store", place, "query", "rows", COUNT) == str(rows_there), place
            print(place, cluster.run("verify", place))
        print(cluster.run("backup", "prune", "s3://annals/backups", "--keep", "1"))
        print("s3://annals/backups", cluster.run("verify", "s3://annals/backups"))
        print(dict(faults.seen))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
