//! The layers within a crate. A module may import only from lower layers, so no import cycle crosses top-level modules.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::{is_test, root, sources};

/// The layers of each crate, from lowest to highest. A layer is a file in `src` and the directory of the same name. A
/// large module has layers of its own.
const LAYERS: &[(&str, &str)] = &[
    (
        "engine/db",
        "thread_safe < varint < datoms < text < reads < transaction < schema < excision < attribute_columns < novelty < segment < \
         sources < scan < database < layout < identify < notation < build < tx < components",
    ),
    (
        "engine/query",
        "optimizations < governor < values < batches < functions < syntax < sources < pull < plan < run < \
         explain < result < prepared < database_hooks",
    ),
    ("engine/live", "rows < answer < subject < evaluate < explain < registry"),
    (
        "proto/transport",
        "crypto < host < context < auth < secrets < pem < settings < runtime < repoll < tls < client",
    ),
    ("service/server", "auth < telemetry < process < audit < jwt < front_end < server"),
    (
        "transactor",
        "encoding < clock < machine < raft < config < engine < replica < intake < group < health < feed < \
         indexing < membership < service < node < simulation",
    ),
    ("peer-server", "config < flags < scheduler < activity < forward < api < grpc < http < metrics < server"),
    (
        "cli/files",
        "spool < messages < record < spelling < reading < text < json < cell < schema < names < sheet < workbook < source < \
         evidence < plan < precision",
    ),
    (
        "cli/operations/src/import",
        "input < location < parallel < unpack < effect < plan < schema_records < stages < replacement < digits < vectors < \
         file < prepare < columns < survey < reverse < conflicts < describe < namespace < undo < presence < loaded < earlier < \
         runs < revival < rejects_file < rejections < send < leftovers < declarations < aliases < without_bulk < bulk < path < \
         without_sql < sql < dated < job",
    ),
];

#[test]
fn a_file_uses_its_own_layer_and_those_below() {
    let violations: Vec<String> =
        LAYERS.iter().flat_map(|(package, order)| violations(package, order)).collect();
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn the_api_layer_does_not_use_grpc() {
    let api = root().join("peer-server/src/api");
    let files: Vec<_> =
        sources().into_iter().filter(|file| file.with_extension("").starts_with(&api)).collect();
    assert!(!files.is_empty());
    for file in files {
        let source = fs::read_to_string(&file).expect("a source file is readable");
        assert!(!source.contains("tonic::"), "{} uses tonic", file.display());
    }
}

#[test]
fn a_reversed_order_is_rejected() {
    for (package, order) in LAYERS {
        let reversed = order.rsplit(" < ").collect::<Vec<_>>().join(" < ");
        assert!(violations(package, &reversed).iter().any(|found| found.contains("is above")), "{package}");
    }
}

#[test]
fn imports_are_found_in_every_form() {
    let source = "use crate::a::X;\nuse crate::{b::{Y, Z}, c};\nuse super::super::d;\nuse super::sibling;\n\
                  // crate::comment\nfn f() { crate::e::g() }\n#[cfg(test)]\nmod tests { use crate::test; }";
    assert_eq!(names_from_root(source, 2), ["a", "b", "c", "d", "e"].map(String::from).into());
}

fn violations(package: &str, order: &str) -> Vec<String> {
    let layers: Vec<&str> = order.split(" < ").collect();
    let height = |layer: &str| layers.iter().position(|known| *known == layer);
    let module = package.split_once("/src/").map(|(_, module)| module);
    let src = root().join(package).join(if module.is_some() { "" } else { "src" });
    let lib = if module.is_some() { src.with_extension("rs") } else { src.join("lib.rs") };
    let lib = fs::read_to_string(lib).expect("a crate or a module has a root");
    let exports = exports(&lib);
    let mut found = Vec::new();
    for file in sources().into_iter().filter(|file| !is_test(file)) {
        let Ok(path) = file.strip_prefix(&src) else { continue };
        let own = path.iter().next().and_then(|first| Path::new(first).file_stem()).expect("a name");
        let (own, shown) = (own.to_string_lossy(), file.display());
        if own == "lib" || own == "main" {
            continue;
        }
        let Some(allowed) = height(&own) else {
            found.push(format!("{shown} is in no layer: add `{own}` to LAYERS, or move the file"));
            continue;
        };
        let mut source = fs::read_to_string(&file).expect("a source file is readable");
        if let Some(module) = module {
            source = source.replace("crate::", "outer::").replace(&format!("outer::{module}::"), "crate::");
        }
        for name in names_from_root(&source, path.iter().count()) {
            let exported = exports.get(&*name).filter(|_| height(&name).is_none());
            let layer = exported.copied().unwrap_or(&name);
            if height(layer).is_some_and(|used| used > allowed) {
                found.push(format!(
                    "{shown} uses `crate::{name}`, but `{layer}` is above `{own}`: move the shared code down, or \
                     its user up"
                ));
            }
        }
    }
    found
}

/// Each name that the crate root re-exports, with the module that it comes from.
fn exports(lib: &str) -> BTreeMap<&str, &str> {
    let mut exports = BTreeMap::new();
    for path in lib.split("pub use ").skip(1).filter_map(|rest| rest.split(';').next()) {
        let mut words = path.split(|c| !is_in_name(c)).filter(|word| !word.is_empty());
        let module = words.next().unwrap_or(path);
        exports.extend(words.map(|word| (word, module)));
    }
    exports
}

/// The first segment of every path from the crate root in a module `depth` levels below it, except in comments and
/// tests.
fn names_from_root(source: &str, depth: usize) -> BTreeSet<String> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or(source);
    let code: String = code.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.replace(&"super::".repeat(depth), "crate::");
    let paths = code.split("crate::").skip(1).flat_map(|rest| match rest.strip_prefix('{') {
        Some(group) => members(group),
        None => vec![rest],
    });
    paths.map(|path| path.trim().chars().take_while(|c| is_in_name(*c)).collect()).collect()
}

/// The start of each member of a `use` group, given the text after its opening brace.
fn members(group: &str) -> Vec<&str> {
    let (mut members, mut depth) = (vec![group], 1);
    for (at, character) in group.char_indices() {
        match character {
            '{' => depth += 1,
            '}' if depth == 1 => break,
            '}' => depth -= 1,
            ',' if depth == 1 => members.push(&group[at + 1..]),
            _ => {}
        }
    }
    members
}

fn is_in_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}
