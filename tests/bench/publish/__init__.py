"""Turns the results of `tests/bench/run` into the tables of docs/benchmarks.md and README.md."""
