"""The benchmark of data that is larger than the cache. See tests/bench/README.md."""
