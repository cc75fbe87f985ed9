//! Tests that excised data remains in no segment of a new root.

use super::*;
use crate::segment::envelope;

fn excise(db: &Db, targets: &[String]) -> Db {
    let forms: Vec<String> = targets.iter().map(|target| format!("{{:db/excise {target}}}")).collect();
    commit(db, &format!("[{}]", forms.join(" ")))
}

/// Segments below the root whose decoded bytes have `word` in them.
pub(super) fn with_word(base: &Base, port: &MemoryPort, word: &str) -> Vec<Kind> {
    let reachable = base.reachable().unwrap();
    let all = port.all();
    let stored = all.iter().filter(|(hash, _)| reachable.contains(hash));
    let opened = stored.map(|(hash, stored)| envelope::open(hash, stored).unwrap());
    let has = |payload: &[u8]| payload.windows(word.len()).any(|bytes| bytes == word.as_bytes());
    opened.filter(|opened| has(&opened.payload)).map(|opened| opened.kind).collect()
}

/// Every third entity has a name that must go; all of them change their names now and then, between index jobs.
fn named(rounds: u64, port: &Arc<MemoryPort>) -> Db {
    let name = |e: u64, round: u64| match e % 3 {
        0 => text(format!("the secret of {:05} in {round}", e * 7 % 100)),
        _ => text(format!("the same as {:05}", e * 7 % 100 + round)),
    };
    let mut db = start();
    for round in 0..rounds {
        let facts = (0..90).filter(|e| round == 0 || e % 4 == round % 4).flat_map(|e| {
            let id = EntityId::new(Partition::USER, 1000 + e);
            let a = db.schema().attribute_of(&Keyword::new("n/name")).unwrap().id;
            let held = db.values(id, a).unwrap().into_iter().map(move |(v, _)| (e, "name", v, false));
            held.chain([(e, "name", name(e, round), true)]).collect::<Vec<_>>()
        });
        db = with(&db, facts.collect());
        if round % 3 != 2 {
            db = indexed(&db, SMALL, port).0;
        }
    }
    db
}

#[test]
fn no_byte_of_an_excised_entity_stays_below_the_next_root() {
    let port = Arc::default();
    let db = named(12, &port);
    assert!(!with_word(db.base().unwrap(), &port, "the secret").is_empty());
    let gone: Vec<String> =
        (0..90).step_by(3).map(|e| EntityId::new(Partition::USER, 1000 + e).to_string()).collect();
    let excised = excise(&db, &gone);
    let (after, _) = indexed(&excised, SMALL, &port);
    let base = after.base().unwrap();
    assert_eq!(with_word(base, &port, "the se"), []);
    assert!(
        with_word(base, &port, "the same as").contains(&Kind::Inner),
        "borders are cut from what is left"
    );
    assert!(!after.has_excised() && excised.has_excised());
    let a = db.schema().attribute_of(&Keyword::new("n/name")).unwrap().id;
    assert_eq!(base.stats.attribute(a).unwrap().datoms, 60);
    assert_eq!(after.log(T(1), T(99), 99).unwrap(), excised.log(T(1), T(99), 99).unwrap());
    assert_eq!(after.at(T(5)).err().map(|error| error.code()), Some(Code::BasisCollected));
}

#[test]
fn no_byte_of_an_excised_attribute_stays_below_the_next_root() {
    let port = Arc::default();
    let db = excise(&named(12, &port), &[":n/name".to_owned()]);
    let (db, _) = indexed(&db, SMALL, &port);
    assert_eq!(with_word(db.base().unwrap(), &port, "the s"), []);
    let (again, _) = indexed(&many(&db, 500, 30), SMALL, &port);
    assert_eq!(
        again.count(&Range::attr(db.schema().attribute_of(&Keyword::new("n/name")).unwrap().id)).unwrap(),
        30
    );
}
