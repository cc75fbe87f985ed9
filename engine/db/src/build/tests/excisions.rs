//! Tests that excised data remains in no segment of a new root.

use super::*;
use crate::segment::envelope;
use crate::{AttrId, Batch, Columns};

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

/// What can be read about `a` in the log, the history, and at each t from `first`.
fn readings(db: &Db, a: AttrId, first: T) -> Vec<Vec<Datom>> {
    let scan = |view: Db| {
        let (mut scan, mut batch, mut found) =
            (view.scan(&Range::attr(a), Columns::ALL), Batch::new(None), Vec::new());
        while scan.next(&mut batch).unwrap() {
            found.extend((0..batch.rows).map(|i| {
                let (e, v) = (EntityId(batch.e[i]), batch.v.get(i).to_value());
                Datom { e, a, v, t: T(batch.t[i]), added: batch.added[i] }
            }));
        }
        found
    };
    // The log may pair an assertion with the retraction of the same fact, which has no effect.
    let all: Vec<Datom> = db.log(T(1), T(99), 99).unwrap().iter().flat_map(|it| it.datoms.clone()).collect();
    let is_void = |datom: &Datom| {
        let is_same = |it: &Datom| it.added && it.t == datom.t && it.v.cmp_index(&datom.v).is_eq();
        !datom.added && all.iter().any(is_same)
    };
    let log = all.iter().filter(|datom| !is_void(datom)).cloned().collect();
    let past = (first.0..=db.basis().0).map(|t| scan(db.as_of(T(t))));
    [log, scan(db.clone()), scan(db.history())].into_iter().chain(past).collect()
}

/// Only a writer that has not adopted that root retracts an excised fact before it asserts it again.
#[test]
fn values_before_and_after_the_root_of_an_excision_agree_on_later_transactions() {
    const STEPS: [&str; 4] =
        ["add :n/it :n/v 1.0M", "add :n/it :n/v 1.00M", "add :n/it :n/v 2M", "retract :n/it :n/v 1.0M"];
    for variant in 0..16 {
        let [keep_history, is_many, is_indexed, writer_lags] = [1, 2, 4, 8].map(|bit| variant & bit != 0);
        let cardinality = if is_many { "many" } else { "one" };
        let schema = format!(
            "[{{:db/ident :n/v :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/{cardinality}}}]"
        );
        let empty = Db::empty(INCARNATION, Options { keep_history, ..Options::default() });
        let (db, port) = (commit(&commit(&empty, &schema), "[{:db/ident :n/it :n/v 1.0M}]"), Arc::default());
        let a = db.schema().attribute_of(&Keyword::new("n/v")).unwrap().id;
        let db = if is_indexed { indexed(&db, SMALL, &port).0 } else { db };
        let excised = excise(&db, &[":n/v".to_owned()]);
        let (first, adopted) = (excised.basis(), indexed(&excised, SMALL, &port).0);
        // The text shows the scale.
        let read = |db: &Db| format!("{:?}", readings(db, a, first));
        for sequence in 0..4_usize.pow(3) {
            let case = format!("variant {variant}, sequence {sequence}");
            let (mut behind, mut ahead) = (excised.fork(), adopted.fork());
            for step in (0..3).map(|at| STEPS[sequence / 4_usize.pow(at) % 4]) {
                let written = commit(if writer_lags { &behind } else { &ahead }, &format!("[[:db/{step}]]"));
                let body = written.with_excised().log(written.basis(), T(99), 1).unwrap().remove(0);
                [behind, ahead] = [behind, ahead].map(|db| db.fork().apply(&body).unwrap());
                assert_eq!(read(&behind), read(&ahead), "{case}");
            }
            let late = behind.adopt(adopted.base().unwrap().clone()).unwrap();
            assert_eq!(read(&late), read(&ahead), "adopted, {case}");
            let [own, expected] = [behind, ahead].map(|db| indexed(&db, SMALL, &port).0);
            let count = |db: &Db| db.base().unwrap().stats.attribute(a).map_or(0, |it| it.datoms);
            assert_eq!((read(&own), count(&own)), (read(&expected), count(&expected)), "indexed, {case}");
        }
    }
}
