"""A substitute for the scheduler, volumes and kubelet: runs the pods that controllers create as `pods.Pod`.

To speed up rollouts, probes run more often than configured and minReadySeconds is treated as elapsed. Resource
limits and network policies are not enforced.
"""

import subprocess
import threading
import traceback
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from chart import Object, Objects
from kubernetes import ApiServer, Refused
from launcher import server_tls
from pods import GATEWAY, Cluster, Pod

PAUSE = 0.25
LONG_AGO = "2000-01-01T00:00:00Z"


def claims_of(pod: Object) -> list[Object]:
    return [part["persistentVolumeClaim"] for part in pod["spec"]["volumes"] if "persistentVolumeClaim" in part]


def satisfies_affinity(pod: Object, pods: Objects) -> bool:
    """Whether each required pod affinity matches a pod on the node, or else the pod itself, as the scheduler checks."""
    active = [it for it in pods if it["spec"].get("nodeName") and it["status"]["phase"] not in ("Succeeded", "Failed")]
    terms = pod["spec"].get("affinity", {}).get("podAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution")
    return all(
        any(term["labelSelector"]["matchLabels"].items() <= it["metadata"]["labels"].items() for it in [*active, pod])
        for term in terms or []
    )


def serve_logs(server: ApiServer, logs: dict[str, str]) -> ThreadingHTTPServer:
    """Registers the node, and serves `kubectl logs` for the pods that have ended."""

    class LogHandler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            log = logs.get(self.path.split("/")[3])  # /containerLogs/NAMESPACE/POD/CONTAINER
            self.send_response(400 if log is None else 200)
            self.end_headers()
            self.wfile.write(("the container has not ended" if log is None else log).encode())

        def log_message(self, *_: object) -> None:
            pass

    listener = ThreadingHTTPServer((GATEWAY, 0), LogHandler)
    tls = server_tls(server.folder / "apiserver.crt", server.folder / "apiserver.key")
    listener.socket = tls.wrap_socket(listener.socket, server_side=True)
    status = {
        "addresses": [{"type": "InternalIP", "address": GATEWAY}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": listener.server_port}},
    }
    server.ask("POST", "api/v1/nodes", {"metadata": {"name": "node"}, "status": status})
    threading.Thread(target=listener.serve_forever, daemon=True).start()
    return listener


def tag_of(pod: Object) -> str:
    image: str = pod["spec"]["containers"][0]["image"]
    return image.split(":")[-1]


class Kubelet:
    """One node with `images`, by their tags. Each pod has a thread."""

    def __init__(self, server: ApiServer, cluster: Cluster, images: dict[str, Path]) -> None:
        self.server, self.cluster, self.images = server, cluster, images
        self.done = threading.Event()
        # The volume of each bound claim.
        self.claims: dict[str, str] = {}
        self.provisioned: set[str] = set()
        self.lives: dict[str, tuple[threading.Thread, threading.Event]] = {}
        # What the last pod of a name said that has ended.
        self.logs: dict[str, str] = {}
        self.failures: list[str] = []
        # Names of pods that stay pending.
        self.unschedulable: set[str] = set()
        self.log_server = serve_logs(server, self.logs)
        self.thread = threading.Thread(target=self.watch)
        self.thread.start()

    def watch(self) -> None:
        while not self.done.wait(PAUSE):
            # Pods first, so that what they refer to is no older than they are.
            pods = self.server.listed("pods")
            self.cluster.objects = Objects(self.server.listed("secrets") + self.server.listed("configmaps"))
            self.provide_volumes(pods)
            for pod in pods:
                if satisfies_affinity(pod, pods):
                    self.admit(pod)
            wanted = {pod["metadata"]["uid"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}
            for uid in self.lives.keys() - wanted:
                self.lives[uid][1].set()

    def provide_volumes(self, pods: Objects) -> None:
        """Creates an empty volume for a new claim when a pod first uses it, as `WaitForFirstConsumer` does."""
        used = {claim["claimName"] for pod in pods for claim in claims_of(pod)}
        claims = self.server.listed("persistentvolumeclaims")
        claims = Objects(claim for claim in claims if "deletionTimestamp" not in claim["metadata"])
        for claim in claims:
            if "volumeName" not in claim["spec"] and claim["metadata"]["name"] in used:
                self.provision(claim)
        bound = [claim for claim in claims if claim["status"]["phase"] == "Bound"]
        self.claims = {claim["metadata"]["name"]: claim["spec"]["volumeName"] for claim in bound}

    def provision(self, claim: Object) -> None:
        """Creates a volume that is reserved for the claim. The controller then binds them."""
        name = f"pvc-{claim['metadata']['uid']}"
        if name in self.provisioned:
            return
        spec = {
            "accessModes": claim["spec"]["accessModes"],
            "capacity": claim["spec"]["resources"]["requests"],
            "storageClassName": claim["spec"].get("storageClassName", ""),
            "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
            "csi": {"driver": "directory", "volumeHandle": name},
        }
        self.server.ask("POST", "api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": spec})
        self.provisioned.add(name)

    def admit(self, pod: Object) -> None:
        """Starts a pod that is new, once its image and its claims are there."""
        name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        claims = claims_of(pod)
        if uid in self.lives or name in self.cluster.addresses or name in self.unschedulable:
            return
        if tag_of(pod) not in self.images or any(claim["claimName"] not in self.claims for claim in claims):
            return
        for claim in claims:
            claim["claimName"] = self.claims[claim["claimName"]]
        if self.tell("POST", f"pods/{name}/binding", {"metadata": {"name": name}, "target": {"name": "node"}}):
            deleted = threading.Event()
            self.lives[uid] = threading.Thread(target=self.live, args=(pod, deleted)), deleted
            self.lives[uid][0].start()

    def live(self, item: Object, deleted: threading.Event) -> None:
        name, uid = item["metadata"]["name"], item["metadata"]["uid"]
        try:
            self.cluster.unready |= {name} if "-peer-" in name else set()
            pod = Pod(self.cluster, name, item, {}, self.images[tag_of(item)])
            if item["spec"]["restartPolicy"] == "Never":
                self.run(pod)
            else:
                self.serve(pod, deleted)
            deleted.wait()
            self.tell("DELETE", f"pods/{name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
        except Exception:
            self.failures.append(f"{name}: {traceback.format_exc()}")

    def run(self, pod: Pod) -> None:
        try:
            self.logs[pod.name], phase = pod.run(), "Succeeded"
        except (AssertionError, subprocess.TimeoutExpired) as error:
            self.logs[pod.name], phase = str(error), "Failed"
            print(error)
        pod.stop()
        self.report(pod, phase, ready=False)

    def serve(self, pod: Pod, deleted: threading.Event) -> None:
        pods = self.cluster.peers if "-peer-" in pod.name else self.cluster.members
        pods[pod.name] = pod
        was = None
        while not deleted.is_set():
            for volume in pod.spec["volumes"]:
                if "projected" in volume:
                    with suppress(AssertionError):  # files stay while their secret is gone
                        pod.project(volume, pod.volumes[volume["name"]])
            ready = pod.ready() and pod.probe("livenessProbe")
            if ready != was:
                self.route(pod, ready=ready)
                self.report(pod, "Running", ready=ready)
                was = ready
            deleted.wait(1 if ready else PAUSE)
        self.route(pod, ready=False)
        del pods[pod.name]
        before = pod.spec["containers"][0].get("lifecycle", {}).get("preStop", {})
        self.done.wait(before.get("sleep", {}).get("seconds", 0))
        pod.stop()
        self.report(pod, "Succeeded", ready=False)

    def route(self, pod: Pod, *, ready: bool) -> None:
        """Only peer servers that are ready are behind their service."""
        if "-peer-" in pod.name:
            (self.cluster.unready.discard if ready else self.cluster.unready.add)(pod.name)
            self.cluster.publish()

    def report(self, pod: Pod, phase: str, *, ready: bool) -> None:
        conditions = [{"type": "Ready", "status": str(ready), "lastTransitionTime": LONG_AGO}]
        status = {"phase": phase, "conditions": conditions}
        own = {"uid": pod.template["metadata"]["uid"]}
        self.tell("PATCH", f"pods/{pod.name}/status", {"metadata": own, "status": status})

    def tell(self, method: str, path: str, body: Object) -> bool:
        """False if the object has gone meanwhile."""
        try:
            self.server.ask(method, f"api/v1/namespaces/{self.server.namespace}/{path}", body)
        except Refused as refused:
            if refused.status not in (404, 409):
                raise
            return False
        return True

    def stop(self) -> None:
        self.done.set()
        self.thread.join()
        for _, deleted in self.lives.values():
            deleted.set()
        for thread, _ in self.lives.values():
            thread.join()
        self.log_server.shutdown()
        self.log_server.server_close()
        assert not self.failures, "\n".join(self.failures)
