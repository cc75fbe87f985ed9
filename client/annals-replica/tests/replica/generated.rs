//! Checks that `src/generated` matches `replica.proto`. `ANNALS_REGENERATE=1` rewrites it.

use std::fs;
use std::path::Path;

const CODE: &str = "annals.replica.v1.rs";

#[test]
fn generated_code_is_current() {
    let (root, out) = (Path::new(env!("CARGO_MANIFEST_DIR")), Path::new(env!("CARGO_TARGET_TMPDIR")));
    let includes = [root.join("proto"), root.join("../../proto")];
    let descriptors = protox::compile(["annals/replica/v1/replica.proto"], includes).unwrap();
    let config =
        tonic_prost_build::configure().build_client(false).build_server(false).out_dir(out.join("replica"));
    fs::create_dir_all(out.join("replica")).unwrap();
    config.bytes(".").extern_path(".annals.v1", "::annals_wire::v1").compile_fds(descriptors).unwrap();
    let (expected, path) =
        (fs::read_to_string(out.join("replica").join(CODE)).unwrap(), root.join("src/generated"));
    if std::env::var_os("ANNALS_REGENERATE").is_some() {
        fs::write(path.join(CODE), &expected).unwrap();
    }
    assert!(
        fs::read_to_string(path.join(CODE)).unwrap() == expected,
        "run this test with ANNALS_REGENERATE=1"
    );
}
