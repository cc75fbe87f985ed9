"""The OpenAPI document: it is current, valid and true, and its page has everything that it needs."""

import json
import os
import re

import pytest

from launcher import ENVIRONMENT, ROOT, command
from plugin import program

FILE = ROOT / "docs/openapi.json"
SEED = os.environ.get("ANNALS_SEED", "1")
SCHEMATHESIS = """
hooks = "hooks"

[checks]
# The schema cannot specify which strings are queries, or which arrays are transactions.
positive_data_acceptance.enabled = false
# A timeout of 1 ms and a t in the future are valid, and end with 503 or 504.
not_a_server_error.expected-statuses = ["2xx", "3xx", "4xx", 503, 504]

[[operations]]
exclude-operation-id = ["createDatabase", "deleteDatabase"]
parameters = { database = "sample" }

# The feed never ends.
[[operations]]
include-operation-id = "changes"
enabled = false

# The sample must survive.
[[operations]]
include-operation-id = "deleteDatabase"
parameters = { database = "scratch" }
"""
HOOKS = """
import schemathesis

# A value that violates the schema must not become valid EDN, as the object {} would.
@schemathesis.serializer("application/edn")
def edn(context, value):
    return value.encode(errors="replace") if isinstance(value, str) else b"42"
"""


@pytest.fixture(scope="module")
def document(server):
    return server.web.with_key(None).get("/v1/openapi.json").json


def resolved(document, item):
    if "$ref" not in item:
        return item
    for key in item["$ref"].split("/")[1:]:
        document = document[key]
    return document


def examples(document):
    """For each operation but the endless feed: its description, and the arguments of each example request."""
    for template, methods in document["paths"].items():
        # A database is created before it is deleted.
        for method, operation in sorted(methods.items(), key=lambda entry: entry[0] == "delete"):
            given = {"path": {}, "query": {}}
            for parameter in (resolved(document, parameter) for parameter in operation["parameters"]):
                holder = parameter.get("content", {}).get("application/json", parameter)
                if "example" in holder:
                    given[parameter["in"]][parameter["name"]] = holder["example"]
            request = {"method": method.upper(), "path": template.format(**given["path"]), "params": given["query"]}
            for media, content in operation.get("requestBody", {}).get("content", {}).items():
                body = content["example"] if media == "application/edn" else json.dumps(content["example"])
                yield operation, request | {"body": body, "headers": {"content-type": media}}
            if "requestBody" not in operation and operation["operationId"] != "changes":
                yield operation, request


def test_the_checked_in_document_is_current(server):
    response = server.main.with_key(None).get("/v1/openapi.json")
    assert (response.status, response.headers["content-type"]) == (200, "application/json")
    if os.environ.get("ANNALS_REGENERATE") == "1":
        FILE.write_bytes(response.body)
    assert FILE.read_bytes() == response.body, "run `ANNALS_REGENERATE=1 tests/http/run test_openapi.py`"


def test_every_reference_resolves(document):
    references = set(re.findall(r'"\$ref": "([^"]*)"', json.dumps(document)))
    assert "#/components/schemas/Problem" in references
    assert all(resolved(document, {"$ref": reference}) for reference in references)


def test_every_example_works_on_the_sample(start, document):
    web, results = start("--memory", "--sample").web, {}
    for operation, request in examples(document):
        response = web.request(**request)
        assert response.status in (200, 201), (request, response)
        if "result" in response.json:
            results.setdefault(operation["operationId"].removesuffix("ByUrl"), []).append(response.json["result"])
    assert results["query"][0] == [["Letters Home", "10.00"], ["Tide Tables", "14.50"]]
    assert len(results) == 8
    for name, (as_json, as_edn, by_url) in results.items():
        assert as_json and (name == "explain" or as_json == as_edn == by_url), name


def test_the_page_loads_only_files_of_its_own_server(server):
    web = server.web.with_key(None)
    page = web.get("/v1/docs")
    assert page.headers["content-security-policy"].startswith("default-src 'none'; script-src 'self';")
    links = set(re.findall(r'(?:src|href)="([^"]*)"', page.text)) - {"data:,"}
    files = {link: web.get(link) for link in links}
    assert {(link[:4], file.status) for link, file in files.items()} == {("/v1/", 200)}
    assert "SwaggerUIBundle" in files["/v1/docs/swagger-ui-bundle.js"].text
    assert "Apache License" in files["/v1/docs/LICENSE"].text and "SmartBear" in files["/v1/docs/NOTICE"].text
    assert {web.get(f"/v1/docs/{name}").status for name in ("index.html", "..%2FLICENSE", "dist/LICENSE")} <= {401, 404}


@pytest.mark.full
def test_the_document_is_valid_and_describes_the_responses_to_its_examples(start, document):
    pytest.importorskip("openapi_spec_validator").validate(document)
    validator, web = pytest.importorskip("jsonschema").Draft202012Validator, start("--memory", "--sample").web
    for operation, request in examples(document):
        for endpoint in (web, web.with_key("wrong")):
            response = endpoint.request(**request)
            described = resolved(document, operation["responses"][str(response.status)])
            schema = described["content"][response.headers["content-type"]]["schema"]
            validator(schema | {"components": document["components"]}).validate(response.json)


@pytest.mark.full
def test_schemathesis_finds_no_failure(start, tmp_path):
    schemathesis, web = program("schemathesis"), start("--memory", "--sample").web
    (tmp_path / "schemathesis.toml").write_text(SCHEMATHESIS)
    (tmp_path / "hooks.py").write_text(HOOKS)
    arguments = ["run", f"{web.url}/v1/openapi.json", "--header", f"Authorization: Bearer {web.key}"]
    arguments += ["--max-examples", "25", "--seed", SEED, "--max-redirects", "0", "--no-color"]
    print(command(schemathesis, *arguments, cwd=tmp_path, env=ENVIRONMENT | {"no_proxy": "*"}, seconds=None))
    assert web.get("/v1/databases/sample/query", params={"query": "[:find ?e :where [?e :label/name]]"}).json["result"]
