"""Tests of databases on a bucket with no server. `__main__` lists them."""
