"""Packing vectors, and what a search needs from the client."""

import math
from array import array
from decimal import Decimal

import pytest

from annalsdb import attribute, floats, kw, vector

PACKED = bytes.fromhex("0000803f 000020c0 cdcccc3d")


@pytest.mark.parametrize("values", [[1, -2.5, 0.1], (1, Decimal("-2.5"), 0.1), array("d", [1, -2.5, 0.1])])
def test_a_vector_is_little_endian_float32(values):
    assert vector(values) == PACKED


def test_floats_reverses_vector():
    assert floats(PACKED) == floats(memoryview(b"x" + PACKED)[1:]) == [1, -2.5, 0.10000000149011612]
    extremes = vector([3.4028235e38, -0.0, 1e-45, 1e-60])
    assert extremes == vector(floats(extremes)) == bytes.fromhex("ffff7f7f 00000080 01000000 00000000")


@pytest.mark.parametrize(
    ("function", "argument", "error", "message"),
    [
        (vector, [], ValueError, "empty"),
        (vector, [1, math.nan], ValueError, "element 1 of the vector is nan"),
        (vector, [-math.inf], ValueError, "-inf"),
        (vector, [3.4028236e38], ValueError, "too large"),
        (vector, [10**400], ValueError, "too large"),
        (vector, [[1.0]], ValueError, "one dimension"),
        (vector, ["1"], TypeError, "not str"),
        (vector, [None], TypeError, "not NoneType"),
        (vector, PACKED, TypeError, "not bytes"),
        (vector, {1.0}, TypeError, "not set"),
        (floats, b"", ValueError, "empty"),
        (floats, b"12345", ValueError, "multiple of 4"),
        (floats, bytes.fromhex("0000c07f"), ValueError, "nan"),
        (floats, [0, 0, 0, 0], TypeError, "not list"),
    ],
)
def test_invalid_vectors_are_rejected(function, argument, error, message):
    with pytest.raises(error, match=message):
        function(argument)


def test_numpy_arrays_of_any_layout():
    numpy = pytest.importorskip("numpy")
    for dtype in "<f2", "<f4", ">f4", ">f8", "longdouble", "i1", ">i4", "u8", "O":
        values = numpy.arange(5).astype(dtype)[::-2]
        assert vector(values) == vector(list(values)) == vector([4, 2, 0])
    for values in numpy.ones((1, 2)), numpy.array(1.0), [numpy.ones(1)]:
        with pytest.raises(ValueError, match="one dimension"):
            vector(values)
    for dtype in "complex64", "clongdouble", "datetime64[ns]":
        with pytest.raises(TypeError, match="real numbers"):
            vector(numpy.zeros(2, dtype))


def test_a_numpy_array_without_vector_stays_a_collection(annals_db):
    values = pytest.importorskip("numpy").array([0.5, 1.5], "float32")
    assert sorted(annals_db.query("[:find [?x ...] :in $ [?x ...]]", values).all()) == [0.5, 1.5]


def test_vectors_fulltext_and_search_options_reach_the_server(annals_db):
    annals_db.declare([attribute("p/text", str, fulltext=True), attribute("p/vector", bytes)])
    assert annals_db.pull("[:db/fulltext]", kw("p/text")) == {"db/fulltext": True}
    annals_db.transact([{"p/vector": vector([1, -2.5])}])
    assert floats(annals_db.query("[:find ?v . :where [_ :p/vector ?v]]").one()) == [1, -2.5]
    options = {"search": "red fo", "limit": 10, "syntax": kw("plain")}
    printed = annals_db.query("[:find ?s . :in $ ?m :where [(str ?m) ?s]]", options).one()
    assert printed == '{:limit 10 :search "red fo" :syntax :plain}'
