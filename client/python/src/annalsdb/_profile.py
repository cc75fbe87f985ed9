"""Where the peer servers are, and which credential to present to them."""

import os
import re
import ssl
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc

from annalsdb._access import AccessKey, KeySource
from annalsdb._errors import AnnalsError, Incorrect, NotFound
from annalsdb._pem import Pem, is_text, shown

type FilePath = str | os.PathLike[str]

_DEFAULT = Path(".annals/profile.toml")
_FILES = ("ca", "cert", "key")
_ENDPOINT = re.compile(r"(dns:///)?[^/\s]+:\d+")


@dataclass(frozen=True)
class Profile:
    """Endpoints, the CA, and at most one credential."""

    endpoints: Sequence[str]
    ca: Pem
    cert: Pem | None = None
    key: Pem | None = None
    access_key: AccessKey | None = None

    def read_files(self) -> list[bytes]:
        """Returns the contents of `ca`, and of `key` and `cert` if there is a certificate."""
        return [pem.read() for pem in (self.ca, self.key, self.cert) if pem]

    def credentials(self, contents: list[bytes]) -> grpc.ChannelCredentials:
        """Validates the files first, because gRPC would only report a failed connection."""
        context, files = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), str(self.ca)
        try:
            with self.ca.file() as ca:
                context.load_verify_locations(ca)
            if self.cert and self.key:
                files = f"{self.cert} with {self.key}"
                with self.cert.file() as cert, self.key.file() as key:
                    context.load_cert_chain(cert, key, password="")
        except OSError as error:
            hint = "the format must be PEM, and the key must be unencrypted and match the certificate"
            raise Incorrect("CONFIG", f"cannot use {files}: {error}", hint) from None
        return grpc.ssl_channel_credentials(*contents)


def find(file: FilePath | None, access_key: KeySource | None, **explicit: Any) -> Profile:
    """Merges settings: arguments override `ANNALS_ENDPOINTS` and the like, which override the profile file.

    An access key replaces the certificate, unless only the certificate is an argument.
    """
    given = {name: value or os.environ.get(f"ANNALS_{name.upper()}") for name, value in explicit.items()}
    settings = {name: value for name, value in given.items() if value}
    bearer = None
    if access_key is not None:
        bearer = AccessKey(access_key, "access_key")
    elif not explicit["cert"]:
        bearer = _key_in_environment()
    file = file or os.environ.get("ANNALS_PROFILE")
    is_complete = settings.keys() >= {"endpoints", "ca", *(() if bearer else _FILES)}
    if not is_complete and (file or not settings or _DEFAULT.exists()):
        settings = read(Path(file or _DEFAULT)) | settings
    if not bearer and not explicit["cert"] and "access_key" in settings:
        bearer = AccessKey(settings["access_key"], f"the profile {file or _DEFAULT}")
    files = _FILES if not bearer and settings.keys() & {"cert", "key"} else ("ca",)
    if missing := [name for name in ("endpoints", *files) if not settings.get(name)]:
        hint = "set endpoints, ca, and either access_key or cert and key in the profile, or pass them to connect()"
        raise Incorrect("CONFIG", f"the connection settings lack {', '.join(missing)}", hint)
    pems = {name: Pem(name, settings[name]) for name in files}
    return Profile(_endpoints(settings["endpoints"]), **pems, access_key=bearer)


def read(file: Path) -> dict[str, Any]:
    """Returns the connection settings in a profile file, with paths resolved against its directory."""
    failure: AnnalsError
    try:
        table = tomllib.loads(file.read_text("utf-8-sig"))
        files = {name: table[name] for name in _FILES if name in table}
        files = {name: value if is_text(value) else file.parent / value for name, value in files.items()}
        return {name: table[name] for name in ("endpoints", "access_key") if name in table} | files
    except FileNotFoundError:
        hint = "start a server with 'annals dev', or name a profile in connect() or $ANNALS_PROFILE"
        failure = NotFound("FILE_NOT_FOUND", f"there is no profile {shown(file)}", hint)
    except (OSError, ValueError, TypeError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        failure = Incorrect("CONFIG", f"cannot read the profile {shown(file)}: {reason}")
    # Outside the handlers, because the exception that would be kept as the context can hold the whole file.
    raise failure


def _key_in_environment() -> AccessKey | None:
    if (key := os.environ.get("ANNALS_ACCESS_KEY")) is not None:
        return AccessKey(key, "$ANNALS_ACCESS_KEY")
    if (file := os.environ.get("ANNALS_ACCESS_KEY_FILE")) is None:
        return None
    try:
        return AccessKey(Path(file).read_text("utf-8", errors="replace"), "$ANNALS_ACCESS_KEY_FILE")
    except OSError as error:
        reason = error.strerror
    # The path may be a misplaced key, so it is neither shown nor kept in the context.
    raise NotFound("FILE_NOT_FOUND", f"cannot read $ANNALS_ACCESS_KEY_FILE: {reason}")


def _endpoints(given: Any) -> list[str]:
    if isinstance(given, str):
        given = re.findall(r"""[^\s,"']+""", re.sub(r"^\s*\[(.*)\]\s*$", r"\1", given))
    endpoints = list(given) if isinstance(given, Sequence) else [given]
    if not endpoints or not all(isinstance(each, str) and _ENDPOINT.fullmatch(each) for each in endpoints):
        raise Incorrect("CONFIG", f"the endpoints {shown(' '.join(map(str, endpoints)))} are not a list of HOST:PORT")
    return [each.removeprefix("dns:///") for each in endpoints]
