"""A substitute for cert-manager: creates the secrets that Certificate objects request."""

import ipaddress
from base64 import b64encode
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from chart import Object, Objects

PEM = serialization.Encoding.PEM
USAGES = {"client auth": ExtendedKeyUsageOID.CLIENT_AUTH, "server auth": ExtendedKeyUsageOID.SERVER_AUTH}


def name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


class Issuer:
    """An authority of its own."""

    def __init__(self) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.certificate = self.sign("authority", self.key, [x509.BasicConstraints(ca=True, path_length=None)])

    def sign(self, subject: str, key: ec.EllipticCurvePrivateKey, extensions: list[x509.ExtensionType]) -> bytes:
        now, day = datetime.now(UTC), timedelta(days=1)
        builder = x509.CertificateBuilder(
            name("authority"), name(subject), key.public_key(), x509.random_serial_number(), now - day, now + 90 * day
        )
        for extension in extensions:
            builder = builder.add_extension(extension, critical=False)
        return builder.sign(self.key, hashes.SHA256()).public_bytes(PEM)

    def files(self, spec: Object) -> dict[str, bytes]:
        """What the secret for the `spec` of a Certificate holds."""
        key = ec.generate_private_key(ec.SECP256R1())
        names: list[x509.GeneralName] = [x509.UniformResourceIdentifier(uri) for uri in spec.get("uris", [])]
        names += [x509.DNSName(host) for host in spec.get("dnsNames", [])]
        names += [x509.IPAddress(ipaddress.ip_address(address)) for address in spec.get("ipAddresses", [])]
        usages = x509.ExtendedKeyUsage([USAGES[usage] for usage in spec["usages"] if usage in USAGES])
        plain = serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
        return {
            "ca.crt": self.certificate,
            "tls.crt": self.sign(spec["commonName"], key, [x509.SubjectAlternativeName(names), usages]),
            "tls.key": key.private_bytes(PEM, *plain),
        }

    def issue(self, objects: Objects) -> Objects:
        """The objects, and the secrets that they ask for."""
        wanted = [item["spec"] for item in objects.of("Certificate") if not item["spec"].get("isCA")]
        return Objects(objects + [secret(spec["secretName"], self.files(spec)) for spec in wanted])


def secret(name: str, files: dict[str, bytes]) -> Object:
    data = {file: b64encode(content).decode() for file, content in files.items()}
    return {"kind": "Secret", "metadata": {"name": name}, "data": data}
