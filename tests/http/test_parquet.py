"""Parquet output, read back by DuckDB and Polars, and the import of Parquet and gzip files."""

import gzip
import json
import math
import os
import pty
import struct
import subprocess
from datetime import UTC, datetime
from decimal import Decimal
from uuid import UUID

import duckdb
import pytest

from launcher import ANNALS, ENVIRONMENT

ID = UUID("f81d4fae-7dec-11d0-a765-00a0c91e6bf6")
# By value type: a value in EDN, DuckDB's type, and the value that is read back.
VALUES = {
    "long": ("-9223372036854775808", "BIGINT", -(2**63)),
    "double": ("0.1", "DOUBLE", 0.1),
    "float": ("1.1", "FLOAT", struct.unpack("f", struct.pack("f", 1.1))[0]),
    "boolean": ("false", "BOOLEAN", False),
    "string": ('"=é\\u001b\\n日本"', "VARCHAR", "=é\x1b\n日本"),
    "keyword": (":a/b", "VARCHAR", "a/b"),
    "symbol": ("c/d", "VARCHAR", "c/d"),
    "uri": ('#uri "https://example.com/a"', "VARCHAR", "https://example.com/a"),
    "instant": ('#inst "1969-12-31T23:59:59.999Z"', "TIMESTAMP WITH TIME ZONE", -1),
    "uuid": (f'#uuid "{ID}"', "UUID", ID),
    "bytes": ('#bytes "AP8B"', "BLOB", b"\x00\xff\x01"),
    "bigdec": ("-0.050M", "DECIMAL(38,9)", Decimal("-0.050")),
    "bigint": (f"{10**38 - 1}N", "DECIMAL(38,0)", Decimal(10**38 - 1)),
}


def attribute(ident, value_type, cardinality="one", more=""):
    types = f":db/valueType :db.type/{value_type} :db/cardinality :db.cardinality/{cardinality}"
    return f"{{:db/ident :{ident} {types} {more}}}"


@pytest.fixture(scope="module")
def every_type(server):
    schema = [attribute(f"{kind}/{name}", name) for name in VALUES for kind in ("v", "unused")]
    schema += [attribute("v/refs", "ref", "many"), attribute("unused/many", "long", "many")]
    schema += [attribute("v/pair", "tuple", more=":db/tupleTypes [:db.type/long :db.type/string]")]
    values = " ".join(f":v/{name} {edn}" for name, (edn, _, _) in VALUES.items())
    data = f'[{{:db/id "a" :db/ident :thing/a {values} :v/pair [1 nil]}} {{:db/ident :thing/b :v/refs ["a"]}}]'
    return server.create_database(f"[{' '.join(schema)}]", data)


@pytest.fixture
def query(server, tmp_path):
    def run(text, *inputs, database="sample"):
        done = server.run("query", database, text, *(f"--arg={edn}" for edn in inputs), "--format", "parquet")
        assert done.returncode == 0, done.stderr
        (tmp_path / "result.parquet").write_bytes(done.stdout)
        return tmp_path / "result.parquet"

    return run


def sql(text, file):
    return duckdb.sql(text.replace("FILE", f"'{file}'")).fetchall()


def types(file):
    return {name: column_type for name, column_type, *_ in sql("DESCRIBE FROM FILE", file)}


def test_a_query_has_the_rows_of_its_json(server, query):
    text = "[:find ?title ?price (count ?t) :where [?r :release/title ?title] [?r :release/price ?price]"
    text += " [?r :release/tracks ?t]]"
    file = query(text)
    assert types(file) == {"title": "VARCHAR", "price": "DECIMAL(38,9)", "count_t": "BIGINT"}
    rows = json.loads(server.annals("query", "sample", text, "--format", "json"))
    assert sql("FROM FILE", file) == [(title, Decimal(price), count) for title, price, count in rows] != []
    assert sql("SELECT DISTINCT compression FROM parquet_metadata(FILE)", file) == [("SNAPPY",)]
    metadata = dict(sql("SELECT decode(key), decode(value) FROM parquet_kv_metadata(FILE)", file))
    assert metadata == {"annals.columns": '["?title","?price","(count ?t)"]', "annals.t": "3"}


def test_an_export_has_every_type(server, every_type, tmp_path):
    file = tmp_path / "all.PARQUET"
    done = server.run("export", every_type, file)
    assert done.stderr.decode() == f"exported 2 entities as of t 2 to {file}\n"
    expected = {"db_id": "BIGINT", "db_ident": "VARCHAR", "db_doc": "VARCHAR"}
    expected |= {"v_refs": "BIGINT[]", "unused_many": "BIGINT[]", "v_pair": "BIGINT[]"}
    expected |= {f"{kind}_{name}": sql_type for name, (_, sql_type, _) in VALUES.items() for kind in ("v", "unused")}
    assert types(file) == expected
    columns = ", ".join("epoch_ms(v_instant)" if name == "instant" else f"v_{name}" for name in VALUES)
    first, second = sql(f"SELECT {columns}, v_pair FROM read_parquet(FILE) ORDER BY db_ident", file)
    assert first == (*(value for _, _, value in VALUES.values()), [1, None])
    assert set(second) == {None}
    join = "SELECT b.db_ident, a.db_ident FROM read_parquet(FILE) b, read_parquet(FILE) a WHERE b.v_refs = [a.db_id]"
    assert sql(join, file) == [("thing/b", "thing/a")]


@pytest.mark.full
def test_polars_reads_every_type(server, every_type, query, tmp_path):
    polars = pytest.importorskip("polars")
    server.annals("export", every_type, tmp_path / "all.parquet")
    frame = polars.read_parquet(tmp_path / "all.parquet").sort("db_ident")
    first, second = frame.to_dicts()
    expected = {name: value for name, (_, _, value) in VALUES.items()}
    expected |= {"uuid": ID.bytes, "instant": datetime(1969, 12, 31, 23, 59, 59, 999000, UTC), "pair": [1, None]}
    assert {name: first[f"v_{name}"] for name in expected} == expected
    assert (first["v_refs"], second["v_refs"]) == (None, [first["db_id"]])
    assert frame.schema["v_instant"] == polars.Datetime("ms", "UTC")
    pulled = polars.read_parquet(query('[:find (pull ?r [:release/year]) :where [?r :release/code "BK-117"]]'))
    assert pulled["r"].str.json_path_match("$['release/year']").to_list() == ["2009"]
    assert polars.read_parquet(query("[:find ?r :where [?r :release/year 1]]")).schema == {"r": polars.Int64}


def test_an_export_of_one_namespace_goes_to_standard_output(server, tmp_path):
    file = tmp_path / "labels.parquet"
    file.write_bytes(server.run("export", "sample", "--only", "label", "--format", "parquet").stdout)
    assert list(types(file)) == ["db_id", "db_ident", "db_doc", "label_name", "label_parent"]
    join = "SELECT l.label_name, p.label_name FROM FILE l LEFT JOIN FILE p ON l.label_parent = p.db_id ORDER BY 1"
    parents = {"Blue Kite": "Harbour Light", "Harbour Light": None, "Kilo Nine": "Blue Kite", "Seven Doors": None}
    assert sql(join, file) == list(parents.items())


@pytest.mark.parametrize(
    ("values", "column_type", "expected"),
    [
        ("1 2.5 ##Inf", "DOUBLE", [1.0, 2.5, math.inf]),
        (f"{2**53 + 1} 2.5", "VARCHAR", [str(2**53 + 1), "2.5"]),
        ("1 -2.125M 3E+2M 4N", "DECIMAL(38,9)", [1, Decimal("-2.125"), 300, 4]),
        (f"{10**38}N 1", "VARCHAR", [str(10**38), "1"]),
        (f"{2**63 - 1} 0.{'1' * 20}M", "VARCHAR", [str(2**63 - 1), "0." + "1" * 20]),
        (f"-0.{'9' * 38}M 0", "DECIMAL(38,38)", [Decimal("-0." + "9" * 38), 0]),
        ("1.5M 1.5", "VARCHAR", ['"1.5"', "1.5"]),
        ('1 "1" :a true #inst "2020"', "VARCHAR", ["1", '"1"', '"a"', "true", '"2020-01-01T00:00:00.000Z"']),
        ("[1 2] [] [nil 3]", "BIGINT[]", [[1, 2], [], [None, 3]]),
        ('[1 "a"] [[2]]', "VARCHAR[]", [["1", '"a"'], ["[2]"]]),
        ("[1 nil] 2 {:a [1]}", "VARCHAR", ["[1,null]", "2", '{"a":[1]}']),
    ],
)
def test_mixed_values_get_a_type_that_holds_them_exactly(query, values, column_type, expected):
    file = query(
        "[:find ?i ?v :in $ ?all ?n :where [(range ?n) [?i ...]] [(nth ?all ?i) ?v]]", f"[{values}]", str(len(expected))
    )
    assert types(file)["v"] == column_type
    assert [value for (value,) in sql("SELECT v FROM FILE ORDER BY i", file)] == expected


def test_amounts_have_one_type_or_a_warning(server, tmp_path):
    def write(name, value):
        done = server.run("query", "sample", "[:find ?m :in $ ?m]", f"--arg={value}", "--format", "parquet")
        (tmp_path / name).write_bytes(done.stdout)
        return done.stderr.decode()

    assert [write(f"{at}.parquet", value) for at, value in enumerate(["20M", "19.49M", "0.500000000000M"])] == [""] * 3
    assert sql("SELECT sum(m) FROM FILE", tmp_path / "*.parquet") == [(Decimal("39.99"),)]
    assert "?m do not fit DECIMAL(38, 9), so it is DECIMAL(38, 10)" in write("fine", "0.0000000001M")
    assert "so it is STRING" in write("large", f"{10**38}N")


def test_uuids_can_be_strings(server, every_type, tmp_path):
    file = tmp_path / "all.parquet"
    server.annals("export", every_type, file, "--uuids-as-strings")
    assert types(file)["unused_uuid"] == "VARCHAR"
    assert sql("SELECT max(v_uuid) FROM FILE", file) == [(str(ID),)]
    text = "[:find ?ids :where [_ :v/uuid ?id] [(vector ?id) ?ids]]"
    file.write_bytes(server.run("query", every_type, text, "--format", "parquet", "--uuids-as-strings").stdout)
    assert sql("FROM FILE", file) == [([str(ID)],)]


def test_the_last_row_changes_the_type_of_all_row_groups(query):
    rows = 2**17 + 1
    last = (
        f"(or-join [?i ?v] (and [(< ?i {rows - 1})] [(identity ?i) ?v]) (and [(= ?i {rows - 1})] [(ground 0.5M) ?v]))"
    )
    file = query(f"[:find ?i ?v :where [(range {rows}) [?i ...]] {last} :order-by [?i]]")
    assert types(file)["v"] == "DECIMAL(38,9)"
    assert sql("SELECT count(DISTINCT row_group_id) FROM parquet_metadata(FILE)", file) == [(2,)]
    assert sql("SELECT count(*) FROM FILE WHERE i = v", file) == [(rows - 1,)]
    assert sql(f"FROM FILE OFFSET {rows - 1}", file) == [(rows - 1, Decimal("0.5"))]


def test_column_names_are_unique_identifiers(query):
    find = "?a-b ?A_B ?a_b_2 ?1st ?- ?größe (pull ?r [:release/year])"
    file = query(
        f"[:find {find} :in $ [?a-b ?A_B ?a_b_2 ?1st ?- ?größe] :where [?r :release/year 2009]]", "[1 2 3 4 5 6]"
    )
    assert list(types(file)) == ["a_b", "A_B_3", "a_b_2", "_1st", "value", "größe", "r"]
    assert sql("FROM FILE LIMIT 1", file) == [(1, 2, 3, 4, 5, 6, '{"release/year":2009}')]
    assert list(types(query("[:find ?y :keys first-year :where [_ :release/year ?y]]"))) == ["first_year"]


def test_an_empty_result_has_typed_columns(query):
    file = query("[:find ?r ?title :where [?r :release/year 1] [?r :release/title ?title]]")
    assert (types(file), sql("FROM FILE", file)) == ({"r": "BIGINT", "title": "VARCHAR"}, [])


def test_a_failure_leaves_no_file(server, tmp_path):
    failing = "[:find ?q :where [(range 20000) [?i ...]] [(- ?i 19999) ?d] [(quot 1 ?d) ?q]]"
    done = server.run("query", "sample", failing, "--format", "parquet")
    assert (done.stdout, b"DIVISION_BY_ZERO" in done.stderr) == (b"", True)
    done = server.run("export", "sample", tmp_path / "a.parquet", TMPDIR=str(tmp_path / "missing"))
    assert (done.returncode != 0, b"set TMPDIR" in done.stderr, list(tmp_path.iterdir())) == (True, True, [])


@pytest.mark.parametrize("command", [["export", "sample"], ["query", "sample", "[:find ?e :where [?e :label/name]]"]])
def test_a_terminal_is_rejected_and_a_closed_pipe_is_not_an_error(server, command):
    def run(other_end, output):
        arguments = [ANNALS, "--profile", server.profile, *command, "--format", "parquet"]
        done = subprocess.run(arguments, stdout=output, stderr=subprocess.PIPE, env=ENVIRONMENT)
        for descriptor in {other_end, output}:
            os.close(descriptor)
        return done.returncode, done.stderr.decode()

    code, message = run(*pty.openpty())
    assert (code, "the output is a terminal" in message) == (12, True)
    reader, writer = os.pipe()
    os.close(reader)
    assert run(writer, writer) == (0, "")


@pytest.mark.parametrize("command", [["import", "sample", "-"], ["pull", "sample", "[*]", "1"], ["top"], ["repl"]])
def test_other_commands_reject_the_format(server, command):
    assert b"invalid value 'parquet'" in server.run(*command, "--format", "parquet").stderr


@pytest.mark.parametrize("compression", ["snappy", "zstd", "gzip", "lz4"])
def test_an_imported_file_keeps_its_types(server, tmp_path, compression):
    columns = {
        "id": ("18446744073709551615::UBIGINT", "18446744073709551615N"),
        "code": ("'007'", '"007"'),
        "blank": ("''", '""'),
        "price": ("1.500::DECIMAL(9,3)", "1.500M"),
        "whole": ("2::DOUBLE", "2.0"),
        "ratio": ("'-inf'::FLOAT", "##-Inf"),
        "paid": ("false", "false"),
        "day": ("DATE '1969-12-31'", '#inst "1969-12-31T00:00:00.000-00:00"'),
        "seen": ("TIMESTAMP_NS '2026-01-02 03:04:05.678000001'", '#inst "2026-01-02T03:04:05.678-00:00"'),
        "opens": ("TIME '09:30:00.5'", '"09:30:00.5"'),
        "key": (f"'{ID}'::UUID", f'#uuid "{ID}"'),
        "raw": ("'\\x00\\xFF'::BLOB", '#bytes "AP8="'),
        "sizes": ("[2, 1]", "[1 2]"),
        "labels": ("MAP {'a': 1}", '"{\\"a\\":1}"'),
    }
    values = ", ".join(f'{value} AS "{name}"' for name, (value, _) in columns.items())
    file = tmp_path / "item.parquet"
    duckdb.sql(
        f"COPY (SELECT {values}, {{'zip': '01'}} AS home, NULL::INT AS gap) TO '{file}' (COMPRESSION {compression})"
    )
    database = server.create_database()
    done = server.run("import", database, file, "--yes", "--key", "code")
    assert done.returncode == 0, done.stderr
    assert b"stored as JSON" in done.stderr
    entity = server.annals("pull", database, "[*]", '[:item/code "007"]')
    assert [name for name, (_, edn) in columns.items() if f":item/{name} {edn}" not in entity] == [], entity
    assert all(part in entity for part in ['/zip "01"', '05.678000001"', 'sizes-exact "[2,1]"']), entity


def test_a_corrupt_file_is_rejected_with_its_cause(server, tmp_path):
    file, database = tmp_path / "item.parquet", server.create_database()
    duckdb.sql(f"COPY (SELECT range AS n FROM range(1000)) TO '{file}'")
    whole = file.read_bytes()
    for content, cause in [
        (whole[:-20], b"the Parquet file cannot be read"),
        (whole[:5] + bytes(60) + whole[65:], b"the Parquet file cannot be read"),
        (gzip.compress(b"n\n1\n")[:-3], b"the gzip file is corrupt"),
        (gzip.compress(b"-- PostgreSQL database dump\nSET a = 1;\n"), b"annals import DATABASE postgres://"),
    ]:
        file.write_bytes(content)
        done = server.run("import", database, file, "--yes")
        assert (done.returncode, cause in done.stderr, b"panicked" in done.stderr) == (12, True, False), done.stderr


def test_a_gzip_file_is_imported_under_its_inner_name(server, tmp_path):
    file, database = tmp_path / "towns.tsv.gz", server.create_database()
    file.write_bytes(gzip.compress(b"name\tsize\nOslo, Norway\t1\n") + gzip.compress(b"Rome\t2\n"))
    server.annals("import", database, file, "--yes")
    names = server.annals("query", database, "[:find [?n ...] :where [_ :towns/name ?n]]", "--format", "json")
    assert sorted(json.loads(names)) == ["Oslo, Norway", "Rome"]
