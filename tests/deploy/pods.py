"""A small stand-in for Kubernetes: it runs the pods of rendered objects on this machine.

Each pod has a network, a host name and a mount table of its own. Its containers are started with the command, the
environment, the files, the user and the read-only root that the objects say. Names of pods and services are in a hosts
file that all share. It must run in namespaces of its own, as `tests/deploy/run` starts it, and leaves nothing behind.
"""

import http.client
import json
import os
import re
import shutil
import subprocess
import threading
import time
from base64 import b64decode
from contextlib import closing, suppress
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Self

import pytest

from chart import Object, Objects, containers
from launcher import ANNALS, ROOT, command, wait_for

needs_pods = pytest.mark.skipif(
    "ANNALS_PODS" not in os.environ, reason="pods need Linux namespaces; install iproute2, util-linux and binutils"
)

DEADLINE = 60.0
# Where pods reach the test itself.
GATEWAY = "10.96.0.1"
HOSTS_BYTES = 4000

# Arguments: the pod's host name, the new root, the user, then `SOURCE TARGET MODE` for each mount, `--`, the command.
START = """
hostname "$1"; root=$2; user=$3; shift 3
mount --bind "$IMAGE" "$root"
mount --rbind /proc "$root/proc"
mount --rbind /dev "$root/dev"
while [ "$1" != -- ]; do
    [ -e "$root$2" ] || mkdir "$root$2"
    mount --bind "$1" "$root$2"
    [ "$3" = rw ] || mount -o remount,bind,ro "$root$2"
    shift 3
done
shift
mount -o remount,bind,"$ROOT_MODE" "$root"
unset IMAGE ROOT_MODE
exec setpriv --no-new-privs chroot ${user:+--userspec="$user"} "$root" "$@"
"""


def fetch(address: str, path: str, method: str = "GET", seconds: float = 30) -> tuple[int, str]:
    """The status and the body of a response over plain HTTP. The status is 0 if there is no response."""
    with closing(http.client.HTTPConnection(address, timeout=seconds)) as connection, suppress(OSError):
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    return 0, ""


def answer(log: str) -> str:
    """The log of a command has its standard error too, where a slow one says what it waits for."""
    return "".join(line for line in log.splitlines(True) if not line.startswith("waiting: "))


@cache
def built_image(program: str) -> TemporaryDirectory[str]:
    """Built once, because stripping the binary takes seconds."""
    directory = TemporaryDirectory()
    command(ROOT / "deploy/rootfs", program, f"{directory.name}/root")
    return directory


def image(folder: Path, program: str = ANNALS) -> Path:
    """A root for pods with the program, in a folder that their users reach."""
    # Other users reach it only if they may pass through the folders above.
    for above in [folder, *(above for above in folder.parents if above.name.startswith(("pytest-", "popen-")))]:
        above.chmod(0o755)
    root = folder / f"image-{len(list(folder.glob('image-*')))}"
    command("cp", "-a", f"{built_image(program).name}/root", root)
    return root


def chosen(data: dict[str, bytes], source: Object) -> dict[str, bytes]:
    return {item["path"]: data[item["key"]] for item in source["items"]} if "items" in source else data


def expand(word: str, environment: dict[str, str]) -> str:
    """Replaces `$(NAME)` as the kubelet does. A reference to an undefined variable is left unchanged."""
    return re.sub(r"\$\((\w+)\)", lambda found: environment.get(found[1], found[0]), word)


class Pod:
    """One pod: its address, its folders, its processes."""

    def __init__(
        self, cluster: Cluster, name: str, template: Object, claims: dict[str, str], image: Path | None = None
    ) -> None:
        self.cluster, self.name, self.template = cluster, name, template
        self.image = image or cluster.image
        self.spec = template["spec"]
        self.folder = cluster.folder / "pods" / name
        self.address = cluster.connect(name)
        self.processes: list[subprocess.Popen[str]] = []
        (self.folder / "volumes").mkdir(parents=True)
        self.volumes = {volume["name"]: self.volume(volume) for volume in self.spec.get("volumes", [])} | {
            volume: cluster.claim(claim) for volume, claim in claims.items()
        }
        cluster.pods.append(self)

    def volume(self, volume: Object) -> Path:
        """The folder that stands for a volume."""
        if "persistentVolumeClaim" in volume:
            claim: str = volume["persistentVolumeClaim"]["claimName"]
            return self.cluster.claim(claim)
        folder: Path = self.folder / "volumes" / volume["name"]
        folder.mkdir(parents=True)
        self.cluster.own(folder)
        self.project(volume, folder)
        return folder

    def project(self, volume: Object, folder: Path) -> None:
        """Writes the files of secrets and ConfigMaps that are new or have changed."""
        for source in volume["projected"]["sources"] if "projected" in volume else [volume]:
            for name, content in self.cluster.files(source).items():
                if not (folder / name).exists() or (folder / name).read_bytes() != content:
                    (folder / ".new").write_bytes(content)
                    (folder / ".new").rename(folder / name)

    def start(self, container: Object, stdin: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
        root = self.folder / container["name"]
        root.mkdir(exist_ok=True)
        mounts = [(self.cluster.folder / "hosts", "/etc/hosts", "ro")]
        for mount in container["volumeMounts"]:
            mode = "ro" if mount.get("readOnly") else "rw"
            mounts.append((self.volumes[mount["name"]], mount["mountPath"], mode))
            (self.image / mount["mountPath"].lstrip("/")).mkdir(parents=True, exist_ok=True)
        context = self.spec["securityContext"] | container["securityContext"]
        user = f"{context['runAsUser']}:{context['runAsGroup']}" if self.cluster.may_change_user else ""
        environment = {
            name: text.decode()
            for source in container.get("envFrom", [])
            for name, text in self.cluster.files({key.removesuffix("Ref"): ref for key, ref in source.items()}).items()
        } | {item["name"]: item["value"] for item in container.get("env", [])}
        arguments = [str(part) for mount in mounts for part in mount]
        program = [*container["command"], *(expand(word, environment) for word in container["args"])]
        log = (self.folder / f"{container['name']}.log").open("a")
        inside = ["ip", "netns", "exec", self.name, "unshare", "--mount", "--uts"]
        return subprocess.Popen(
            [*inside, "sh", "-ec", START, "sh", self.name, str(root), user, *arguments, "--", *program],
            env=environment
            | {"PATH": os.environ["PATH"], "HOSTNAME": self.name, "IMAGE": str(self.image)}
            | {"ROOT_MODE": "ro" if context["readOnlyRootFilesystem"] else "rw"},
            stdin=stdin,
            stdout=log,
            stderr=log,
            text=True,
        )

    def run(self) -> str:
        """Runs all containers to their ends, one after another; answers with what the last one said."""
        for container in containers(self.template):
            code = self.start(container).wait(DEADLINE)
            said = self.log(container["name"])
            assert code == 0, f"{self.name}/{container['name']} ended with {code}:\n{said}"
        return said

    def execute(self, *arguments: str, seconds: float = DEADLINE, input: str | None = None) -> str:
        """What `kubectl exec POD -- annals …` prints, or `kubectl exec -i` with `input`."""
        name = f"exec-{time.monotonic_ns()}"
        container = self.spec["containers"][0] | {"name": name, "args": list(arguments)}
        process = self.start(container, subprocess.DEVNULL if input is None else subprocess.PIPE)
        try:
            process.communicate(input, seconds)
            code = process.returncode
        finally:
            process.kill()
        said = self.log(name)
        assert code == 0, f"annals {' '.join(arguments)} ended with {code}:\n{said}"
        return answer(said)

    def serve(self) -> None:
        """Starts the containers; one that has ended is started again, as the kubelet does."""
        if not self.processes:
            self.processes = [self.start(container) for container in self.spec["containers"]]
        for at, process in enumerate(self.processes):
            if process.poll() is not None:
                self.processes[at] = self.start(self.spec["containers"][at])

    def log(self, container: str) -> str:
        return (self.folder / f"{container}.log").read_text()

    def probe(self, kind: str) -> bool:
        """Whether a probe of all containers passes."""
        for container in self.spec["containers"]:
            probe = container[kind]["httpGet"]
            port = next(port["containerPort"] for port in container["ports"] if port["name"] == probe["port"])
            if fetch(f"{self.address}:{port}", probe["path"], seconds=container[kind]["timeoutSeconds"])[0] != 200:
                return False
        return True

    def ready(self) -> bool:
        self.serve()
        return self.probe("readinessProbe")

    def stop(self) -> None:
        """SIGTERM, and time to end within the pod's grace."""
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            process.wait(self.spec["terminationGracePeriodSeconds"])
        self.cluster.pods.remove(self)
        self.cluster.disconnect(self.name)
        shutil.rmtree(self.folder / "volumes")
        self.folder.rename(self.folder.with_name(f"{self.name}.{time.monotonic_ns()}"))


class Cluster:
    """Applies objects as the controllers of Kubernetes do, as far as the chart needs them."""

    count = 1
    network = threading.RLock()

    def __init__(self, folder: Path) -> None:
        self.folder, self.image = folder, image(folder)
        self.objects = Objects()
        self.pods: list[Pod] = []  # All that have not been stopped, the oldest first.
        self.members: dict[str, Pod] = {}
        self.peers: dict[str, Pod] = {}
        self.addresses: dict[str, str] = {}
        # Peer servers that their service leaves out.
        self.unready: set[str] = set()
        # The name of a component's Service, which depends on the release and its namespace.
        self.domain = "annals-{part}.db.svc.cluster.local"
        self.may_change_user = len(Path("/proc/self/uid_map").read_text().split()[2]) > 5
        (folder / "hosts").touch()
        if Cluster.count > 1:
            return  # another one has made the network
        command("mount", "-t", "tmpfs", "tmpfs", "/run")
        command("ip", "link", "set", "lo", "up")
        # Without an address of its own a bridge changes it as pods come and go, and is not reached for a while.
        command("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "type", "bridge")
        command("ip", "address", "add", f"{GATEWAY}/16", "dev", "pods")
        command("ip", "link", "set", "pods", "up")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        """Stops every pod, the newest first, but the members of the group last."""
        for pod in sorted(reversed(self.pods), key=lambda pod: pod.name in self.members):
            pod.stop()

    def connect(self, pod: str) -> str:
        """Gives a pod a network of its own, and an address."""
        with self.network:
            Cluster.count += 1
            link, address = f"pod{self.count}", f"10.96.{self.count // 256}.{self.count % 256}"
            command("ip", "netns", "add", pod)
        command("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", pod)
        command("ip", "link", "set", link, "master", "pods", "up")
        for words in ("link set lo up", f"address add {address}/16 dev eth0", "link set eth0 up"):
            command("ip", "-n", pod, *words.split())
        self.addresses[pod] = address
        self.publish()
        return address

    def disconnect(self, pod: str) -> None:
        command("ip", "netns", "delete", pod)
        del self.addresses[pod]
        self.publish()

    def publish(self) -> None:
        """Writes the names of pods and services, into the same file, for it is mounted in all pods."""
        with self.network, (self.folder / "hosts").open("r+b", buffering=0) as hosts:
            lines = ["127.0.0.1 localhost"]
            for pod, address in list(self.addresses.items()):
                part = next((part for part in ("transactor", "peer") if f"-{part}-" in pod), None)
                domain = self.domain.format(part=part)
                served = part and pod not in self.unready
                lines.append(f"{address} {pod}" + (f" {pod}.{domain} {domain}" if served else ""))
                if part == "transactor":
                    lines.append(f"{address} {pod}-stable.{domain.partition('.')[2]}")
            # One write over all of the old text: no pod finds the file empty.
            hosts.write("\n".join(lines).ljust(HOSTS_BYTES, "\n").encode())

    def files(self, source: Object) -> dict[str, bytes]:
        """The files of a ConfigMap or a secret."""
        for key, kind in (("secret", "Secret"), ("configMap", "ConfigMap")):
            if source.get(key, {}).get("optional") and not self.objects.has(kind, source[key]["name"]):
                return {}
        if "secret" in source:
            secret = self.objects.one("Secret", source["secret"].get("name") or source["secret"]["secretName"])
            data = {name: b64decode(text) for name, text in secret["data"].items()}
            return chosen(data, source["secret"])
        if "configMap" in source:
            texts = self.objects.one("ConfigMap", source["configMap"]["name"])["data"]
            return chosen({name: text.encode() for name, text in texts.items()}, source["configMap"])
        assert {"emptyDir", "ephemeral"} & source.keys(), f"a volume of an unknown kind: {source}"
        return {}

    def own(self, folder: Path) -> None:
        """Lets the group of the pods write, as fsGroup does."""
        if self.may_change_user:
            os.chown(folder, 0, 65532)
        folder.chmod(0o2775)

    def claim(self, name: str) -> Path:
        folder = self.folder / "claims" / name
        if not folder.exists():
            folder.mkdir(parents=True)
            self.own(folder)
        return folder

    def lose(self, name: str) -> None:
        """Loses a volume."""
        shutil.rmtree(self.folder / "claims" / name)

    def apply(self, objects: Objects) -> None:
        """Brings the pods to what `objects` say, and waits until all are ready."""
        kept = self.objects.of("Secret")
        # Certificates are kept over upgrades: the chart looks them up in the cluster, which is not there.
        self.objects = Objects([*(item for item in objects if item["kind"] != "Secret" or not kept), *kept])
        group = self.objects.one("StatefulSet", "annals-transactor")
        wanted = [f"annals-transactor-{ordinal}" for ordinal in range(group["spec"]["replicas"])]
        for name in sorted(set(self.members) - set(wanted), reverse=True):
            self.members.pop(name).stop()
        for name in wanted:
            if name not in self.members:
                self.members[name] = self.member(name)
        servers = self.objects.one("Deployment", "annals-peer")
        while len(self.peers) < servers["spec"]["replicas"]:
            self.add_peer(servers["spec"]["template"])
        self.settle()
        self.roll(group["spec"]["template"], servers["spec"]["template"])

    def member(self, name: str) -> Pod:
        group = self.objects.one("StatefulSet", "annals-transactor")["spec"]
        claims = {claim["metadata"]["name"]: name for claim in group["volumeClaimTemplates"]}
        pod = Pod(self, name, group["template"], claims)
        pod.serve()
        return pod

    def add_peer(self, template: Object) -> None:
        name = f"annals-peer-{self.count}"
        self.peers[name] = Pod(self, name, template, {})
        self.peers[name].serve()

    def settle(self) -> None:
        for pod in [*self.members.values(), *self.peers.values()]:
            try:
                wait_for(f"{pod.name} is ready", pod.ready)
            except AssertionError as error:
                raise AssertionError(f"{error}\n{pod.log(pod.spec['containers'][0]['name'])[-3000:]}") from None

    def roll(self, member: Object, peer: Object) -> None:
        """Replaces pods of an older template one by one."""
        for name in sorted(self.members, reverse=True):
            if self.members[name].template != member:
                self.members[name].stop()
                self.members[name] = self.member(name)
                self.settle()
        for name in [name for name, pod in self.peers.items() if pod.template != peer]:
            self.add_peer(peer)
            self.settle()
            self.peers.pop(name).stop()

    def run(self, template: Object, name: str) -> str:
        """Runs the pod of a job to its end."""
        pod = Pod(self, name, template, {})
        try:
            return pod.run()
        finally:
            pod.stop()

    def run_hooks(self, objects: Objects) -> None:
        """Runs the pre-upgrade hooks of `objects` against what is installed, as Argo CD does before every sync."""
        previous = self.objects.hooks("pre-upgrade")
        self.objects = Objects(item for item in self.objects if item not in previous)
        for hook in objects.hooks("pre-upgrade"):
            self.objects.append(hook)
            if hook["kind"] == "Job":
                account = hook["spec"]["template"]["spec"]["serviceAccountName"]
                assert account == "default" or self.objects.has("ServiceAccount", account), f"no account {account}"
                self.run(hook["spec"]["template"], f"{hook['metadata']['name']}-{self.count}")

    def annals(self, *arguments: str) -> str:
        """What `kubectl exec deploy/annals-peer -- annals …` prints."""
        return next(pod for name, pod in list(self.peers.items()) if name not in self.unready).execute(*arguments)

    def voters(self) -> dict[str, bool]:
        """Whether each voter is reachable, by id."""
        status: dict[str, Any] = json.loads(self.annals("cluster", "status", "--format", "json"))
        return {member["id"]: member["reachable"] for member in status["members"] if member["voter"]}

    def expect_voters(self, count: int) -> None:
        """Waits, because a status asks each member once, and one that has just moved can miss that request."""
        expected = {str(number): True for number in range(1, count + 1)}
        wait_for(f"{count} members vote", lambda: self.voters() == expected)
