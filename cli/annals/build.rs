//! Gives the binary a build ID, by which debuggers find its separate symbols. Not every C compiler adds one by default.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "linux") {
        println!("cargo::rustc-link-arg-bins=-Wl,--build-id");
    }
}
