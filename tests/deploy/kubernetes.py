"""A Kubernetes control plane (etcd, the API server and the controllers) with Helm and kubectl.

`tests/support/install kubernetes` installs the programs, and `kubelet.py` runs the pods.
"""

import http.client
import json
import ssl
from contextlib import closing
from pathlib import Path
from typing import Any

from chart import Object, Objects
from launcher import ROOT, TIMEOUT_SECONDS, Process, command, wait_for

PROGRAMS = ROOT / "target/deploy/kubernetes/bin"
NAMESPACE = "db"
TOKEN = "administrator"
HOST, PORT = "127.0.0.1", 6443
# Those for nodes would undo what the stand-in for the kubelet says.
CONTROLLERS = (
    "statefulset,deployment,replicaset,job,disruption,serviceaccount,garbagecollector,pvc-protection,"
    "persistentvolume-binder"
)


class Refused(AssertionError):
    """An answer of the API server that is no success."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"{status} {text}")
        self.status = status


class ApiServer:
    """Everything runs in `folder` and listens on the loopback of these namespaces."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        # The namespace that `listed` and the kubelet work in. The default of Helm and kubectl is always NAMESPACE.
        self.namespace = NAMESPACE
        keys = folder / "accounts.key"
        command("openssl", "genrsa", "-out", str(keys), "2048")
        (folder / "tokens").write_text(f"{TOKEN},administrator,1,system:masters\n")
        self.processes = [
            self.start("etcd", "--data-dir", str(folder / "etcd"), "--logger=zap", "--log-level=error"),
            self.start(
                "kube-apiserver",
                "--etcd-servers=http://127.0.0.1:2379",
                "--advertise-address=127.0.0.1",
                "--bind-address=127.0.0.1",
                f"--cert-dir={folder}",
                f"--token-auth-file={folder / 'tokens'}",
                "--authorization-mode=RBAC",
                "--service-account-issuer=https://kubernetes.default.svc",
                f"--service-account-key-file={keys}",
                f"--service-account-signing-key-file={keys}",
                "--service-cluster-ip-range=10.97.0.0/24",
                "--endpoint-reconciler-type=none",
            ),
        ]
        wait_for("the API server is ready", self.is_ready)
        server = {"server": f"https://{HOST}:{PORT}", "certificate-authority": self.authority()}
        configuration = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
            "current-context": "test",
        }
        (folder / "kubeconfig").write_text(json.dumps(configuration))
        options = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0", f"--controllers={CONTROLLERS}"]
        self.processes.append(self.start("kube-controller-manager", *options, "--pvclaimbinder-sync-period=1s"))
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.ask("POST", "api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})

    def start(self, program: str, *arguments: str) -> Process:
        return Process([PROGRAMS / program, *arguments], self.folder / f"{program}.log", cwd=self.folder)

    def stop(self) -> None:
        for process in reversed(self.processes):
            process.end()

    def authority(self) -> str:
        return str(self.folder / "apiserver.crt")

    def is_ready(self) -> bool:
        try:
            return bool(self.ask("GET", "readyz", plain=True))
        except OSError, Refused:
            return False

    def ask(self, method: str, path: str, body: Object | None = None, *, plain: bool = False) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
        context = ssl.create_default_context(cafile=self.authority())
        with closing(http.client.HTTPSConnection(HOST, PORT, timeout=TIMEOUT_SECONDS, context=context)) as connection:
            connection.request(method, f"/{path}", None if body is None else json.dumps(body), headers)
            answer = connection.getresponse()
            text = answer.read()
        if answer.status >= 300:
            raise Refused(answer.status, f"{method} {path}: {text.decode()}")
        return text if plain else json.loads(text)

    def listed(self, plural: str, group: str = "api/v1") -> Objects:
        # Without Helm's own records, which are large.
        found = self.ask("GET", f"{group}/namespaces/{self.namespace}/{plural}?labelSelector=owner!=helm")
        kind = found["kind"].removesuffix("List")
        return Objects({"kind": kind, **item} for item in found["items"])
