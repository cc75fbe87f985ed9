//! Tests that a read can resume from every mark.

use annals_edn::read_one;
use annals_peer::db::{Context, Incarnation, Options, transact};

use super::super::log::Log;
use super::*;

/// Takes chunks of about a kilobyte, and the places that runs can begin at.
#[derive(Default)]
struct Taken {
    rows: u64,
    chunks: Vec<v1::Chunk>,
    marks: Vec<(u64, Lead)>,
}

impl Sink for Taken {
    fn chunk_bytes(&self) -> usize {
        1000
    }

    fn row_format(&self) -> u32 {
        0
    }

    fn take(&mut self, mut chunk: v1::Chunk, _more: bool) -> Result<bool> {
        self.rows += u64::from(chunk.row_count);
        chunk.rows_sent = self.rows;
        self.chunks.push(chunk);
        Ok(true)
    }

    fn mark(&mut self, ahead: u64, lead: Lead) {
        self.marks.push((self.rows + ahead, lead));
    }
}

/// 9,000 entities, whose numbers are replaced by the same ones time and again.
fn changed() -> Db {
    let mut db = Db::empty(Incarnation(1), Options::default());
    let mut commit = |forms: &str, now| {
        let context = Context { now, ..Context::default() };
        let body = transact(&db, &read_one(forms).unwrap(), &context).unwrap();
        db = db.apply(&body).unwrap();
    };
    commit(
        "[{:db/ident :n :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
          {:db/ident :to :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]",
        1_700_000_000_000,
    );
    for round in 0..6 {
        let maps: Vec<String> = (0..9000)
            .map(|e| format!("{{:db/id {} :n {} :to {}}}", e + 1, e % 7 * (round % 2), e / 2 + 1))
            .collect();
        commit(&format!("[{}]", maps.join(" ")), 1_700_000_000_001 + round);
    }
    db
}

fn run(db: &Db, index: NamedIndex, components: &str, window: Page) -> Taken {
    run_in_mode(db, index, v1::DatomsMode::Datoms, components, window)
}

fn run_in_mode(db: &Db, index: NamedIndex, mode: v1::DatomsMode, components: &str, window: Page) -> Taken {
    let components = read_one(components).unwrap().as_vector().unwrap().to_vec();
    let ask = Ask { index, mode, components, texts: Texts::default(), window };
    let mut taken = Taken::default();
    Datoms::new(db.clone(), &ask, Job::default()).unwrap().run(&mut taken).unwrap();
    taken
}

fn rows(taken: &Taken) -> Vec<Vec<Edn>> {
    let of = |chunk| {
        let rows = annals_wire::Rows::new(chunk).unwrap();
        (0..rows.len()).map(|row| rows.row(row).unwrap()).collect::<Vec<_>>()
    };
    taken.chunks.iter().flat_map(of).collect()
}

#[test]
fn a_run_goes_on_from_every_mark() {
    let db = changed();
    for db in [db.clone(), db.history()] {
        for (index, components) in [
            (NamedIndex::Eavt, "[]"),
            (NamedIndex::Aevt, "[:n]"),
            (NamedIndex::Avet, "[:n]"),
            (NamedIndex::Vaet, "[]"),
        ] {
            let whole = run(&db, index, components, Page { skip: 0, limit: None, lead: None });
            let all = rows(&whole);
            assert!(whole.marks.len() > 2, "{} marks: {index:?}", whole.marks.len());
            for (behind, lead) in &whole.marks {
                let (from, to) = (*behind as usize, all.len().min(*behind as usize + 100));
                let window = Page { skip: *behind, limit: Some(100), lead: Some(lead.clone()) };
                let rest = rows(&run(&db, index, components, window));
                assert!(rest == all[from..to], "{index:?} behind {behind}");
            }
        }
    }
}

#[test]
fn a_reverse_seek_returns_the_index_reversed_and_resumes_from_its_marks() {
    let db = changed();
    let everything = || Page { skip: 0, limit: None, lead: None };
    for db in [db.clone(), db.history()] {
        for index in [NamedIndex::Eavt, NamedIndex::Aevt, NamedIndex::Avet, NamedIndex::Vaet] {
            let reversed = |window| run_in_mode(&db, index, v1::DatomsMode::ReverseSeek, "[]", window);
            let whole = reversed(everything());
            let all = rows(&whole);
            assert!(all.iter().rev().eq(&rows(&run(&db, index, "[]", everything()))), "{index:?}");
            for (sent, lead) in whole.marks.iter().step_by(whole.marks.len() / 20 + 1) {
                let (from, to) = (*sent as usize, all.len().min(*sent as usize + 100));
                for lead in [Some(lead.clone()), None] {
                    let rest = rows(&reversed(Page { skip: *sent, limit: Some(100), lead }));
                    assert!(rest == all[from..to], "{index:?} after {sent}");
                }
            }
        }
    }
}

#[test]
fn the_log_goes_on_from_every_mark() {
    let db = changed();
    let run = |window: &Page| {
        let mut taken = Taken::default();
        Log::new(db.clone(), T(0), T(u64::MAX), window).unwrap().run(&mut taken).unwrap();
        taken
    };
    let whole = run(&Page { skip: 0, limit: None, lead: None });
    let all = rows(&whole);
    assert!(whole.marks.len() > 100, "{} marks", whole.marks.len());
    // Each reads the rest: some of them, within and between transactions, say it for all.
    for (behind, lead) in whole.marks.iter().step_by(whole.marks.len() / 20) {
        let rest = run(&Page { skip: *behind, limit: None, lead: Some(lead.clone()) });
        assert!(rows(&rest) == all[*behind as usize..], "behind {behind}");
    }
}
