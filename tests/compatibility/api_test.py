"""Tests how api.py treats `internal` modules, on a small crate. tests/compatibility/api runs it first."""

from __future__ import annotations

import contextlib
import io
import os
import subprocess
import tempfile
from pathlib import Path

import api

PUBLIC = "pub struct Public; pub fn released() {}"
INTERNAL = """
mod private { pub struct Helper; impl Helper { pub fn help(&self) {} } }
#[doc(hidden)]
pub mod internal {
    pub use crate::{Public, private::Helper};
    pub trait Extension { fn extend(&self); }
    impl Extension for Public { fn extend(&self) {} }
    impl From<Helper> for Public { fn from(_: Helper) -> Public { Public } }
    pub fn helper() -> Helper { Helper }
}
"""
# Sources that fail the check against the listing of PUBLIC, and a part of the report.
REJECTED = {
    PUBLIC + INTERNAL + "pub fn leak() -> internal::Helper { internal::Helper }": "exposes an internal item: fn leak",
    PUBLIC + INTERNAL + "pub struct Leak(pub internal::Helper);": "exposes an internal item: field 0",
    PUBLIC + "pub mod internal {}": "needs #[doc(hidden)]",
    "pub struct Public { _private: () } pub fn released() {}": "removed or changed: exhaustive",
    "pub struct Public; #[doc(hidden)] pub mod internal { pub fn released() {} }": "removed or changed: fn released",
}


def run(command: str, listing: Path, source: str) -> tuple[int, str]:
    """The exit code and the output of api.py for a crate with this source."""
    listing.with_name("annals_x.rs").write_text(source)
    options = "annals_x.rs --edition 2024 -o . -Z unstable-options --output-format json --document-hidden-items"
    subprocess.run([os.environ["RUSTDOC"], *options.split()], cwd=listing.parent, check=True)
    with contextlib.redirect_stdout(io.StringIO()) as output:
        code = api.main(command, str(listing), str(listing.with_name("annals_x.json")))
    return code, output.getvalue()


def main(listing: Path) -> None:
    if run("freeze", listing, PUBLIC)[1].startswith("SKIPPED"):
        return  # the check of the workspace reports it
    released = listing.read_bytes()
    assert run("freeze", listing, PUBLIC + INTERNAL) == (0, "")
    assert listing.read_bytes() == released, "an internal module changes the listing"
    assert run("check", listing, PUBLIC + INTERNAL)[0] == 0
    for source, expected in REJECTED.items():
        code, report = run("check", listing, source)
        assert code == 1 and expected in report, f"{source}\n{report}"


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        main(Path(directory, "api.txt.gz"))
