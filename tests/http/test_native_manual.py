"""Runs the curl examples of docs/http.md. In the output that they show, `…` matches anything."""

import os
import re

from launcher import ROOT, run
from plugin import program

SEPARATOR = "=== next command"


def examples(page):
    """The commands of the `console` blocks, each with the output that is shown."""
    for block in re.findall(r"^```console\n(.*?)^```$", page, re.DOTALL | re.MULTILINE):
        for example in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
            command, *lines = example.splitlines(keepends=True)
            while command.count("'") % 2 or command.endswith("\\\n"):
                command += lines.pop(0)
            yield command, "".join(lines)


def check(pairs, endpoint):
    program("curl")
    assert not [command for command, _ in pairs if "://" in command], "an example must use the server in $URL"
    script = "".join(f"{command}\necho '{SEPARATOR}'\n" for command, _ in pairs)
    environment = {"PATH": os.environ["PATH"], "URL": endpoint.url, "KEY": endpoint.key}
    done = run("sh", "-c", script, env=environment)
    outputs = done.stdout.decode().replace("\r\n", "\n").split(f"{SEPARATOR}\n")[:-1]
    for (command, shown), printed in zip(pairs, outputs, strict=True):
        pattern = ".*".join(map(re.escape, shown.split("…")))
        assert re.fullmatch(pattern, printed, re.DOTALL), f"$ {command}-- shown\n{shown}-- printed\n{printed}"


def test_the_manual_shows_what_curl_prints(server):
    pairs = list(examples((ROOT / "docs/http.md").read_text()))
    assert len(pairs) >= 10
    check(pairs, server.web)
    assert server.web.request("DELETE", "/v1/databases/books").status == 200
