//! Random transactions on random databases: hidden values never affect a response, and forbidden facts never change.

use annals_db::{Db, EntityId, Keyword, Options, Value};
use annals_seeds::seeds;

use super::support::{ANY, APPEND, OPEN, OWN, PAIR, Writer, empty, with};
use crate::random::Random;

const SEEDS: u64 = 24;
const TRANSACTIONS: usize = 40;

/// Entities 1 to 3 belong to tenant `a`, and have the same readable facts for the same `open` seed. Their secrets, and
/// everything about entities 4 to 6, follow from `hidden`.
fn database(base: &Db, open: u64, hidden: u64) -> Db {
    let (mut open, mut hidden) = (Random(open), Random(hidden));
    let mut forms = Vec::new();
    for e in 1..=6 {
        let (tenant, key) = match e {
            1..=3 => ("a", format!("k{e}")),
            _ => (hidden.pick(&["b", "c"]), format!("h{}", 2 * e + hidden.below(2))),
        };
        forms.push(format!(
            r#"{{:db/id {e} :d/tenant "{tenant}" :d/key "{key}" :d/secret {}}}"#,
            hidden.below(3)
        ));
        let random = if e <= 3 { &mut open } else { &mut hidden };
        for (a, end) in [("n", 3), ("tag", 3), ("link", 7), ("link", 7), ("part", 7)] {
            if random.below(3) > 0 {
                forms.push(format!("[:db/add {e} :d/{a} {}]", random.below(end)));
            }
        }
    }
    with(base, &[&format!("[{}]", forms.join(" "))])
}

fn entity(random: &mut Random) -> String {
    match random.below(12) {
        0 => random.pick(&["4", "5", "6", "7"]).to_owned(),
        1 => format!(r#"[:d/key "{}"]"#, random.pick(&["k1", "k2", "h8", "h9"])),
        _ => (1 + random.below(3)).to_string(),
    }
}

/// No form asserts the key of a hidden entity, because a uniqueness conflict reveals it.
fn form(random: &mut Random) -> String {
    let (e, a) = (entity(random), random.pick(&["n", "secret", "secret", "tag", "link", "part", "tenant"]));
    let mut value = || match a {
        "link" | "part" => entity(random),
        "tenant" => random.pick(&[r#""a""#, r#""b""#]).to_owned(),
        _ => random.below(3).to_string(),
    };
    let (v, other) = (value(), value());
    match random.below(12) {
        0 | 1 => format!("[:db/retract {e} :d/{a} {v}]"),
        2 => format!("[:db/retract {e} :d/{a}]"),
        3 => format!("[:db/retractEntity {e}]"),
        4 => format!("[:db/cas {e} :d/{a} {} {v}]", random.pick(&["nil", &other, &other])),
        5 => format!(r#"{{:db/id "x" :d/tenant "a" :d/key "{}"}}"#, random.pick(&["k1", "new"])),
        6 => format!("[:d/sum {e}]"),
        _ => format!("[:db/add {e} :d/{a} {v}]"),
    }
}

fn transaction(random: &mut Random) -> String {
    let forms: Vec<String> = (0..=random.below(3)).map(|_| form(random)).collect();
    format!("[{}]", forms.join(" "))
}

fn bases() -> [Db; 2] {
    let plain = empty(Options::default());
    [with(&plain, &[PAIR]), plain]
}

#[test]
fn hidden_values_do_not_affect_any_response() {
    let (bases, writers) = (bases(), [OWN, OPEN, APPEND].map(|write| Writer::new(&[OPEN], &[write])));
    let mut accepted = 0;
    for seed in seeds(0..SEEDS) {
        let (base, writer) = (&bases[seed as usize % 2], &writers[seed as usize % 3]);
        let (one, two) = (database(base, seed, 100 + seed), database(base, seed, 200 + seed));
        let mut random = Random(300 + seed);
        for _ in 0..TRANSACTIONS {
            let text = transaction(&mut random);
            let response = writer.response(&one, &text);
            assert_eq!(response, writer.response(&two, &text), "seed {seed}: {text}");
            accepted += usize::from(response.starts_with('['));
        }
    }
    assert!(accepted > 150, "only {accepted} transactions were accepted");
}

#[test]
fn no_accepted_transaction_changes_a_forbidden_fact() {
    let (bases, mut changed) = (bases(), 0);
    for seed in seeds(0..SEEDS) {
        let (read, write) = ([OPEN, ANY][seed as usize / 2 % 2], [OWN, OPEN, APPEND][seed as usize % 3]);
        let (writer, mut random) = (Writer::new(&[read], &[write]), Random(400 + seed));
        let mut db = database(&bases[seed as usize % 2], seed, 100 + seed);
        let id = |db: &Db, name: &str| db.schema().attribute_of(&Keyword::new(name)).map(|found| found.id);
        let (tenant, closed) = (id(&db, "d/tenant").unwrap(), [id(&db, "d/secret"), id(&db, "d/pair")]);
        let owner = |db: &Db, e: EntityId| db.values(e, tenant).unwrap().pop().map(|(owner, _)| owner);
        for _ in 0..TRANSACTIONS {
            let text = transaction(&mut random);
            let Ok(body) = writer.transact(&db, &text) else { continue };
            let after = db.apply(&body).unwrap();
            for datom in &body.datoms {
                let own = Some(Value::String("a".into()));
                let is_new = datom.e.counter() >= db.next_counter();
                let (was, is) = (owner(&db, datom.e), owner(&after, datom.e));
                assert!(was == own || (is_new && was.is_none()), "seed {seed}: {text}: {datom:?}");
                // The hidden member of a composite outlives the deletion of its entity.
                let is_deletion = !datom.added || Some(datom.a) == closed[1];
                assert!(is == own || (is_deletion && is.is_none()), "seed {seed}: {text}: {datom:?}");
                assert!(write != OPEN || !closed.contains(&Some(datom.a)), "seed {seed}: {text}: {datom:?}");
                assert!(write != APPEND || datom.added, "seed {seed}: {text}: {datom:?}");
                changed += 1;
            }
            db = after;
        }
    }
    assert!(changed > 150, "only {changed} facts were changed");
}
