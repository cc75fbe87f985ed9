"""A pod reaches a bucket endpoint that has a private CA, and signs requests with credentials from a secret."""

from pathlib import Path

import pytest

from chart import render
from issuer import Issuer, secret
from launcher import Handler, serve, server_tls
from pods import GATEWAY, Cluster, needs_pods

pytestmark = needs_pods


def test_endpoint_authority_region_and_credentials_reach_the_program(tmp_path: Path) -> None:
    signatures: list[str] = []

    class Refusing(Handler):
        def refuse(self) -> None:
            signatures.append(self.headers["authorization"])
            self.respond(404)

        do_GET = do_HEAD = refuse

    cluster, issuer = Cluster(tmp_path), Issuer()
    files = issuer.files({"commonName": "bucket", "ipAddresses": [GATEWAY], "usages": ["server auth"]})
    (tmp_path / "bucket.pem").write_bytes(files["tls.crt"] + files["tls.key"])
    with serve(Refusing, server_tls(tmp_path / "bucket.pem"), GATEWAY) as endpoint:
        store = {"endpoint": endpoint, "region": "attic", "caConfigMap": "bucket", "credentialsSecret": "bucket"}
        cluster.objects = render({"store": store, "job": {"args": ["backup", "list", "s3://annals/backups"]}})
        cluster.objects += [
            secret("bucket", {"AWS_ACCESS_KEY_ID": b"shop", "AWS_SECRET_ACCESS_KEY": b"secret"}),
            {"kind": "ConfigMap", "metadata": {"name": "bucket"}, "data": {"ca.crt": issuer.certificate.decode()}},
        ]
        with pytest.raises(AssertionError, match="ended with"):
            cluster.run(cluster.objects.one("Job", "annals-job")["spec"]["template"], "annals-job")
    assert signatures and all("Credential=shop/" in text and "/attic/s3/" in text for text in signatures)
