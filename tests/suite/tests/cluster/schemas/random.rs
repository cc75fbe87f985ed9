//! For random pairs of schemas, `apply` leaves an empty `diff`, or says why it cannot and changes nothing.

use annals_seeds::seeds;
use annals_suite::harness::{Folder, ok, printed};
use fastrand::Rng;

use super::attribute;

/// What the two schemas of a pair define, whatever they call it.
const ATTRIBUTES: usize = 4;

/// The names of the second schema, each with its name in the first.
fn names(rng: &mut Rng, stem: &str, is_second: bool) -> (String, String) {
    match is_second && rng.u8(..3) == 0 {
        true => (format!("new/{stem}"), format!(":annals/renamed-from [:x/{stem} :older/{stem}]")),
        false => (format!("x/{stem}"), String::new()),
    }
}

/// A schema, and the names of its attributes. A second one defines everything that a first one does.
fn schema(rng: &mut Rng, is_second: bool) -> (String, Vec<String>) {
    let (mut text, mut attributes) = (String::new(), Vec::new());
    let (small, renamed) = names(rng, "small?", is_second);
    text += &format!(
        "{{:db/ident :{small} {renamed} :db/fn {{:params [?v] :where [[(< ?v {})]]}}}}\n",
        if is_second { rng.u8(4..12) } else { 99 }
    );
    for at in 0..ATTRIBUTES + usize::from(is_second) {
        let (name, mut more) = names(rng, &format!("a{at}"), is_second);
        let (many, unique) = (
            ":db/cardinality :db.cardinality/many",
            [":db/unique :db.unique/value", ":db/unique :db.unique/identity"],
        );
        let choices = [
            (at > 1 && rng.bool(), many.to_owned()),
            (
                at == 1 && rng.bool() || at == 0 && is_second && rng.u8(..6) == 0,
                unique[rng.usize(..2)].to_owned(),
            ),
            (rng.bool(), ":db/index true".to_owned()),
            (rng.u8(..5) == 0, format!(":db.attr/preds [{small} int?]")),
            (rng.bool(), format!(":db/doc \"a \\\"{}\\\"\\n\"", rng.u8(..2))),
        ];
        choices
            .iter()
            .filter(|(is_chosen, _)| *is_chosen)
            .for_each(|(_, property)| more += &format!(" {property}"));
        text += &attribute(&name, if is_second && rng.u8(..40) == 0 { "string" } else { "long" }, &more);
        attributes.push(name);
    }
    if is_second || rng.bool() {
        let (name, renamed) = names(rng, "pair", is_second);
        let unique = if rng.bool() { ":db/unique :db.unique/identity" } else { "" };
        text += &attribute(
            &name,
            "tuple",
            &format!("{renamed} {unique} :db/tupleAttrs [:{} :{}]", attributes[0], attributes[1]),
        );
    }
    let (spec, renamed) = names(rng, "spec", is_second);
    let always = if rng.bool() { format!(":db.entity/always [:{}]", attributes[0]) } else { String::new() };
    text += &format!(
        "{{:db/ident :{spec} {renamed} :db.entity/attrs [:{}] {always}}}\n",
        attributes[rng.usize(..ATTRIBUTES)]
    );
    let (sum, renamed) = names(rng, "sum", is_second);
    let used = &attributes[rng.usize(..attributes.len())];
    text += &format!(
        "{{:db/ident :{sum} {renamed} :db/fn {{:params [?e] :find [(sum ?v) .] :where [[?e :{used} ?v]]}}}}\n"
    );
    let (color, renamed) = names(rng, "red", is_second);
    (text + &format!("{{:db/ident :{color} {renamed}}}"), attributes)
}

#[test]
fn apply_leaves_an_empty_diff_or_says_why_it_cannot() {
    let (folder, mut outcomes) = (Folder::serving(&["--memory"]), [0, 0]);
    for seed in seeds(0..8) {
        let (rng, database) = (&mut Rng::with_seed(seed), format!("seed-{seed}"));
        let ((first, _), (second, attributes)) = (schema(rng, false), schema(rng, true));
        let run = |command: &str, database: &str, input: &str| {
            folder.run(&format!("schema {command} {database} -"), input)
        };
        folder.ok(&["db", "create", &database]);
        ok(&run("apply --yes", &database, &first));
        let mut value = |at: usize, n: usize| match first
            .lines()
            .nth(at + 1)
            .is_some_and(|line| line.contains("/many"))
        {
            true if rng.u8(..8) == 0 => format!("[{n} 0]"),
            _ => (if at == 0 { n % 3 } else { n }).to_string(),
        };
        let rows = (0..5).map(|n| {
            format!(
                "{{{}}}",
                (0..ATTRIBUTES).map(|at| format!(":x/a{at} {} ", value(at, n))).collect::<String>()
            )
        });
        folder.transact(&database, &format!("[{}]", rows.collect::<String>()));
        let values =
            |name: &str| folder.ok(&["query", &database, &format!("[:find ?e ?v :where [?e :{name} ?v]]")]);
        let (dump, data) = (folder.ok(&["schema", "dump", &database]), values("x/a2"));

        let output = run("apply --yes", &database, &second);
        outcomes[usize::from(output.status.success())] += 1;
        let after = folder.ok(&["schema", "dump", &database]);
        if !output.status.success() {
            assert!(
                printed(&output).contains("\n! ") && after == dump,
                "seed {seed}: {output:?}\n{first}\n{second}"
            );
            continue;
        }
        assert_eq!(ok(&run("diff", &database, &second)), "", "seed {seed}");
        assert_eq!((values(&attributes[2]), values("x/a2")), (data.clone(), data), "seed {seed}");
        let copy = format!("copy-{seed}");
        folder.ok(&["db", "create", &copy]);
        ok(&run("apply --yes", &copy, &after));
        assert_eq!(folder.ok(&["schema", "dump", &copy]), after, "seed {seed}");
    }
    assert!(!outcomes.contains(&0), "rejected and applied: {outcomes:?}");
}
