"""Imports of partitioned Parquet tables, and of files with what DuckDB does not write: checksums and rare types."""

import struct
import zlib

import duckdb
import pytest

INT96, BYTE_ARRAY = 3, 6


def varint(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)


def thrift(value):
    """The type and the bytes of a value in Thrift's compact protocol. A tuple is an i64, and a dict a struct."""
    if isinstance(value, int):
        return 5, varint(value << 1 if value >= 0 else ~(value << 1))
    if isinstance(value, tuple):
        return 6, thrift(value[0])[1]
    if isinstance(value, str):
        return 8, varint(len(value)) + value.encode()
    if isinstance(value, list):
        items = [thrift(item) for item in value]
        return 9, bytes([len(items) << 4 | items[0][0]]) + b"".join(data for _, data in items)
    fields = ((number, *thrift(field)) for number, field in value.items())
    return 12, b"".join(bytes([kind]) + thrift(number)[1] + data for number, kind, data in fields) + b"\0"


def parquet(physical, value, logical=None, names=("v",)):
    """A file of one row, with `value` in each column. Its pages have checksums."""
    data = struct.pack("<I", len(value)) + value if physical == BYTE_ARRAY else value
    checksum = struct.unpack("i", struct.pack("I", zlib.crc32(data)))[0]
    page = thrift({1: 0, 2: len(data), 3: len(data), 4: checksum, 5: {1: 1, 2: 0, 3: 3, 4: 3}})[1] + data
    size, annotation = (len(page),), {10: {logical: {}}} if logical else {}
    schema = [{4: "schema", 5: len(names)}] + [{1: physical, 3: 0, 4: name} | annotation for name in names]
    chunks = [
        {2: (4,), 3: {1: physical, 2: [0], 3: [name], 4: 0, 5: (1,), 6: size, 7: size, 9: (4,)}} for name in names
    ]
    footer = thrift({1: 1, 2: schema, 3: (1,), 4: [{1: chunks, 2: size, 3: (1,)}]})[1]
    return b"PAR1" + page + footer + struct.pack("<I", len(footer)) + b"PAR1"


@pytest.mark.parametrize(
    ("content", "code", "expected"),
    [
        (parquet(BYTE_ARRAY, b"pay 100", logical=1), 0, "pay 100"),
        (parquet(BYTE_ARRAY, b"pay 100", logical=1).replace(b"pay 100", b"pay 900"), 12, "checksum"),
        (parquet(INT96, struct.pack("<qi", 123456789, 2461043)), 0, "00:00:00.123456789Z"),
        (parquet(BYTE_ARRAY, b"{}", logical=12), 0, "stored as JSON"),
        (parquet(BYTE_ARRAY, b"x", logical=13), 0, "BSON"),
        (parquet(BYTE_ARRAY, b"x", logical=17), 0, "WKB"),
        (parquet(BYTE_ARRAY, b"x", logical=99), 0, "unknown type"),
        (parquet(BYTE_ARRAY, b"x", logical=1, names=("v", "v")), 12, "two columns"),
    ],
    ids=["intact", "corrupt", "int96", "json", "bson", "geometry", "unknown", "repeated name"],
)
def test_a_value_is_exact_reported_or_rejected(server, tmp_path, content, code, expected):
    (tmp_path / "item.parquet").write_bytes(content)
    done = server.run("import", server.create_database(), tmp_path / "item.parquet", "--dry-run")
    output = (done.stdout + done.stderr).decode()
    assert (done.returncode, expected in output) == (code, True), output


def test_nulls_are_kept_in_lists_and_reported_as_empty_columns(server, tmp_path):
    duckdb.sql(
        f"COPY (SELECT NULL::VARCHAR AS a, [NULL, 5] AS b, {{'c': NULL::INT}} AS s) TO '{tmp_path}/item.parquet'"
    )
    plan = server.annals("import", server.create_database(), tmp_path / "item.parquet", "--dry-run")
    assert plan.count("the column has no values") == 2 and ':item/b-exact "[null,5]"' in plan, plan


def test_a_later_file_replaces_values_and_only_its_local_times_get_the_zone(server, tmp_path):
    file, database = tmp_path / "item.parquet", server.create_database()
    times = "TIMESTAMP '2026-07-01 12:00' AS seen, TIMESTAMPTZ '2026-07-01 12:00Z' AS sent"
    for values in ["'a' AS note, ['x'] AS tags", "NULL::VARCHAR AS note, ['y'] AS tags"]:
        duckdb.sql(f"COPY (SELECT 1 AS id, {values}, {times}) TO '{file}'")
        server.annals("import", database, file, "--key", "id", "--zone", "Europe/Berlin", "--yes")
    entity = server.annals("pull", database, "[*]", "[:item/id 1]")
    expected = ['tags ["y"]', 'seen #inst "2026-07-01T10:00', 'sent #inst "2026-07-01T12:00']
    assert all(part in entity for part in expected) and "note" not in entity, entity


def test_a_list_of_floats_becomes_a_vector(server, tmp_path):
    file, database = tmp_path / "item.parquet", server.create_database()
    duckdb.sql(f"COPY (SELECT [1, 0]::FLOAT[] AS v) TO '{file}'")
    server.annals("import", database, file, "--type", "v=bytes", "--yes")
    found = server.annals("query", database, "[:find (pull ?e [:item/v]) . :where [?e :item/v]]")
    assert " ".join(found.split()) == '{:item/v #bytes "AACAPwAAAAA="}'


def test_a_float_is_not_rounded_to_its_neighbor(server, tmp_path):
    file, database = tmp_path / "item.parquet", server.create_database()
    duckdb.sql(f"COPY (SELECT '7.038531e-26'::FLOAT AS v) TO '{file}'")
    server.annals("import", database, file, "--type", "v=float", "--yes")
    found = server.annals("query", database, "[:find ?v . :where [_ :item/v ?v]]")
    assert struct.pack(">f", float(found.split()[-1])).hex() == "15ae43fd"


def test_a_variant_is_rejected(server, tmp_path):
    duckdb.sql(f"COPY (SELECT 1::VARIANT AS v) TO '{tmp_path}/item.parquet'")
    done = server.run("import", server.create_database(), tmp_path / "item.parquet", "--dry-run")
    assert (done.returncode, b"VARIANT" in done.stderr) == (12, True), done.stderr


def test_a_partitioned_table_keeps_the_columns_of_its_directories(server, tmp_path):
    # All files have the same bytes.
    rows = "VALUES (1, 'DE', 2025), (1, 'DE', 2026), (1, 'a/b c', 2026)"
    duckdb.sql(
        f"COPY (FROM ({rows}) t (n, country, year)) TO '{tmp_path}/o' (FORMAT parquet, PARTITION_BY (country, year))"
    )
    files, database = sorted(tmp_path.glob("o/*/*/*.parquet")), server.create_database()
    server.annals("import", database, *files, "--namespace", "order", "--type", "year=long", "--yes")
    query = "[:find ?country ?year :where [?e :order/n 1] [?e :order/country ?country] [?e :order/year ?year]]"
    assert " ".join(server.annals("query", database, query).split()) == '#{["DE" 2025] ["DE" 2026] ["a/b c" 2026]}'

    table = files[0].with_name("part.csv")
    table.write_text("n\n1\n")
    assert b'the column "country"' in server.run("import", database, table, "--dry-run").stderr
