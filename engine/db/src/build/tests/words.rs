//! Tests that searches with word indexes equal their definition, in random histories.

use std::collections::BTreeSet;

use annals_seeds::seeds;

use super::excisions::with_word;
use super::*;
use crate::database::search::SearchScope;
use crate::database::{Filter, Match, Restriction};
use crate::reads::Recorder;
use crate::split_mix;
use crate::tests::attribute;
use crate::text::{Language, Search};

const WORDS: [&str; 9] = ["red", "fox", "foxes", "fax", "run", "running", "dog", "the", "zebra"];
const SEARCHES: [&str; 9] = [
    "red",
    "red fox zebra",
    "+run -dog the",
    "\"red fox\"",
    "dog -\"the dog\"",
    "fo*",
    "fox~ run^3",
    "the AND dog",
    "\"the the\" fax",
];

struct Random(u64);

impl Random {
    fn below(&mut self, n: u64) -> u64 {
        split_mix::next(&mut self.0) % n
    }

    fn text(&mut self) -> String {
        Vec::from_iter((0..self.below(6)).map(|_| WORDS[self.below(9).min(self.below(12)) as usize]))
            .join(" ")
    }
}

fn entity(number: u64) -> u64 {
    EntityId::new(Partition::EXPLICIT, 1 + number).0
}

/// `:t/one` and `:t/many` are searched. `:t/copy` has the same strings as `:t/many`, without an index.
fn empty(options: Options) -> Db {
    let attribute = |(name, cardinality, is_indexed)| {
        format!(
            "{{:db/ident :t/{name} :db/valueType :db.type/string :db/cardinality :db.cardinality/{cardinality} :db/fulltext {is_indexed}}}"
        )
    };
    let attributes = [("one", "one", true), ("many", "many", true), ("copy", "many", false)].map(attribute);
    commit(&Db::empty(INCARNATION, options), &format!("[{}]", attributes.join(" ")))
}

fn random_transaction(db: &Db, random: &mut Random) -> String {
    let (mut forms, mut seen) = (Vec::new(), BTreeSet::new());
    match random.below(24) {
        0 => return format!("[{{:db/excise {}}}]", entity(random.below(30))),
        1 => return format!("[{{:db/excise :t/one :db.excise/beforeT {}}}]", random.below(db.basis().0) + 1),
        2 => return format!("[[:db/add :t/one :db/fulltext {}]]", random.below(3) > 0),
        3 => return format!("[[:db/add :t/one :db/noHistory {}]]", random.below(2) > 0),
        _ => {}
    }
    for _ in 0..=random.below(12) {
        let (e, text) = (entity(random.below(30)), random.text());
        let held = db.values(EntityId(e), attribute(db, "t/many")).unwrap();
        forms.push(format!("[:db/revive {e}]"));
        match (seen.insert(e), random.below(5), held.first()) {
            (false, ..) => {}
            (_, 0, Some((Value::String(old), _))) => {
                forms.extend(["many", "copy"].map(|a| format!("[:db/retract {e} :t/{a} {old:?}]")));
            }
            (_, 0 | 1, _) => forms.extend(["many", "copy"].map(|a| format!("[:db/add {e} :t/{a} {text:?}]"))),
            _ => forms.push(format!("[:db/add {e} :t/one {text:?}]")),
        }
    }
    format!("[{}]", forms.join(" "))
}

fn found(db: &Db, a: &str, search: &Search) -> Vec<Match> {
    let mut matches = db.search(attribute(db, a), search, true, &|_, _| Ok(())).unwrap();
    matches.sort_by(|x, y| (x.e, &x.text, x.t).cmp(&(y.e, &y.text, y.t)));
    matches
}

/// The matches of any of `words`, computed from the datoms as the manual defines them.
fn by_definition(db: &Db, a: &str, words: &[&str]) -> Vec<Match> {
    let datoms = crate::tests::rows(db, &Range::attr(attribute(db, a)));
    let text = |datom: &Datom| if let Value::String(text) = &datom.v { text.clone() } else { unreachable!() };
    let count = |datom: &Datom, word: &str| text(datom).split(' ').filter(|own| *own == word).count() as f64;
    let length = |datom: &Datom| text(datom).split(' ').count() as f64;
    let all: Vec<&Datom> =
        datoms.iter().filter(|datom| words.iter().any(|word| count(datom, word) > 0.0)).collect();
    let texts = |word: &str| all.iter().filter(|datom| count(datom, word) > 0.0).count() as f64;
    let n = all.len() as f64
        + 10.0 * words.iter().map(|word| texts(word)).filter(|n| *n > 0.0).fold(1e9, f64::min);
    let mean = all.iter().map(|datom| length(datom)).sum::<f64>() / all.len() as f64;
    let score = |datom: &Datom| -> f64 {
        let idf = |word| (1.0 + (n - texts(word) + 0.5) / (texts(word) + 0.5)).ln();
        let of = |word| {
            idf(word) * 2.2 * count(datom, word)
                / (count(datom, word) + 1.2 * (0.25 + 0.75 * length(datom) / mean))
        };
        words.iter().copied().map(of).sum()
    };
    let best = all.iter().map(|datom| score(datom)).fold(0.0, f64::max);
    let mut matches = Vec::from_iter(all.iter().map(|it| Match {
        e: it.e,
        text: Some(text(it)),
        t: it.t,
        score: score(it) / best,
        fingerprint: 0,
    }));
    matches.sort_by(|x, y| (x.e, &x.text, x.t).cmp(&(y.e, &y.text, y.t)));
    matches
}

/// The entities with `required` and without `excluded`, and their BM25F scores for `required` and `optional`, computed from
/// the datoms.
fn entities_by_definition(
    db: &Db,
    weights: [(&str, f64); 2],
    [required, optional, excluded]: [&str; 3],
) -> Vec<(EntityId, f64)> {
    let mut strings: Vec<(EntityId, usize, Vec<String>)> = Vec::new();
    for (field, (a, _)) in weights.iter().enumerate() {
        for datom in crate::tests::rows(db, &Range::attr(attribute(db, a))) {
            let Value::String(text) = &datom.v else { unreachable!() };
            strings.push((datom.e, field, text.split(' ').map(str::to_owned).collect()));
        }
    }
    let count = |words: &[String], word: &str| words.iter().filter(|own| *own == word).count() as f64;
    let with =
        |word: &str| BTreeSet::from_iter(strings.iter().filter(|it| count(&it.2, word) > 0.0).map(|it| it.0));
    let candidates = &with(required) | &with(optional);
    let mean = [0, 1].map(|field| {
        let has_term =
            |words: &[String]| [required, optional, excluded].iter().any(|word| count(words, word) > 0.0);
        let relevant =
            strings.iter().filter(|it| it.1 == field && candidates.contains(&it.0) && has_term(&it.2));
        relevant.clone().map(|it| it.2.len()).sum::<usize>() as f64 / relevant.count() as f64
    });
    let frequencies = [required, optional].map(|word| with(word).len() as f64);
    let n = candidates.len() as f64 + 10.0 * frequencies.into_iter().filter(|n| *n > 0.0).fold(1e9, f64::min);
    let score = |e: EntityId| -> f64 {
        let of = |(word, df): (&str, f64)| {
            let own = strings.iter().filter(|it| it.0 == e && count(&it.2, word) > 0.0);
            let tf: f64 = own
                .map(|(_, field, words)| {
                    weights[*field].1 * count(words, word) / (0.25 + 0.75 * words.len() as f64 / mean[*field])
                })
                .sum();
            (1.0 + (n - df + 0.5) / (df + 0.5)).ln() * tf / (1.2 + tf)
        };
        [required, optional].into_iter().zip(frequencies).map(of).sum()
    };
    let matches = &with(required) - &with(excluded);
    let best = matches.iter().map(|e| score(*e)).fold(0.0, f64::max);
    matches.into_iter().map(|e| (e, score(e) / best)).collect()
}

fn entities(db: &Db, weights: [(&str, f64); 2]) -> SearchScope {
    SearchScope::entities(weights.map(|(a, weight)| (attribute(db, a), weight)).into())
}

fn check_entities(view: &Db, random: &mut Random, context: &str) {
    let weights = [("t/one", [1.0, 3.0][random.below(2) as usize]), ("t/many", 0.5)];
    let (scope, copy) = (entities(view, weights), entities(view, [weights[0], ("t/copy", 0.5)]));
    let found =
        |scope: &SearchScope, search: &Search| scope.search(view, search, true, &|_, _| Ok(())).unwrap();
    let words = *WORDS[random.below(7) as usize..].first_chunk().unwrap();
    let [required, optional, excluded] = words;
    let got = found(&scope, &Search::parse(&format!("+{required} {optional} -{excluded}"), None).unwrap());
    let expected = entities_by_definition(view, weights, words);
    let is_same = |(x, y): (&Match, &(EntityId, f64))| x.e == y.0 && (x.score - y.1).abs() < 1e-12;
    assert!(
        got.len() == expected.len() && got.iter().zip(&expected).all(is_same),
        "{context} {got:?} {expected:?}"
    );

    let search = Search::parse(SEARCHES[random.below(9) as usize], None).unwrap();
    let mut all = found(&scope, &search);
    assert_eq!(all, found(&copy, &search), "{context} {search:?}");
    let tested =
        scope.search_among(view, &search, &Vec::from_iter((0..30).map(entity)), &|_, _| Ok(())).unwrap();
    assert!(tested.iter().map(|it| it.e).eq(all.iter().map(|it| it.e)), "{context} {search:?}");
    let keys = Vec::from_iter(all.iter().map(|it| (it.e.0, SearchScope::text_key(it))));
    let texts = scope.texts(view, &keys, &|_, _| Ok(())).unwrap();
    assert!(texts.iter().eq(all.iter().flat_map(|it| &it.text)), "{context}");
    let limit = random.below(6) as usize;
    all.sort_by(|x, y| y.score.total_cmp(&x.score));
    all.truncate(limit);
    all.sort_by_key(|it| it.e);
    assert_eq!(found(&scope, &search.with_limit(limit)), all, "{context}");
}

/// Hides odd entities, or as a filter the strings of even length.
struct Half;

impl Restriction for Half {
    fn columns(&self) -> Columns {
        Columns::E
    }

    fn keep(&self, rows: &Batch) -> Result<Vec<bool>> {
        self.keep_entities(&rows.e)
    }

    fn keep_entities(&self, entities: &[u64]) -> Result<Vec<bool>> {
        entities.iter().map(|e| self.keep_entity(*e)).collect()
    }

    fn keep_entity(&self, e: u64) -> Result<bool> {
        Ok(e.is_multiple_of(2))
    }
}

impl Filter for Half {
    fn keep(&self, _: &Db, rows: &Batch) -> Result<Vec<bool>> {
        Ok((0..rows.rows)
            .map(|row| matches!(rows.v.get(row), crate::ValueRef::String(text) if text.len() % 2 == 1))
            .collect())
    }

    fn name(&self) -> &str {
        "half"
    }
}

fn random_view(db: &Db, random: &mut Random) -> Db {
    let mut view = db.clone();
    for _ in 0..random.below(3) {
        view = match random.below(6) {
            0 | 1 => view.as_of(T(random.below(db.basis().0 + 1))),
            2 => view.since(T(random.below(db.basis().0))),
            3 => view.history(),
            4 => view.restricted(Arc::new(Half)),
            _ => view.filtered(Arc::new(Half)),
        };
    }
    view
}

fn check_view(view: &Db, random: &mut Random, context: &str) {
    let words = &WORDS[random.below(7) as usize..][..=random.below(3) as usize];
    for a in ["t/one", "t/many"] {
        let (got, expected) =
            (found(view, a, &Search::parse(&words.join(" "), None).unwrap()), by_definition(view, a, words));
        let rows = |matches: &[Match]| Vec::from_iter(matches.iter().map(|it| (it.e, it.text.clone(), it.t)));
        assert_eq!(rows(&got), rows(&expected), "{context} {a} {words:?}");
        assert!(got.iter().zip(expected).all(|(x, y)| (x.score - y.score).abs() < 1e-12), "{context}");
    }
    let language = (random.below(2) == 0).then_some(Language::English);
    let search = Search::parse(SEARCHES[random.below(9) as usize], language).unwrap();
    let mut all = found(view, "t/many", &search);
    assert_eq!(all, found(view, "t/copy", &search), "{context} {search:?}");
    assert!(all.iter().all(|it| search.matches(it.text.as_ref().unwrap())));
    let limit = random.below(6) as usize;
    all.sort_by(|x, y| y.score.total_cmp(&x.score));
    all.truncate(limit);
    all.sort_by(|x, y| (x.e, &x.text, x.t).cmp(&(y.e, &y.text, y.t)));
    assert_eq!(found(view, "t/many", &search.with_limit(limit)), all, "{context}");
}

#[test]
fn searches_equal_their_definition_in_every_view() {
    /// Has two scores at a limit that are equal only after normalization.
    const NEAR_TIE: u64 = 1_016_420_513;
    let mut kinds = BTreeSet::new();
    for seed in seeds(0..24).chain([NEAR_TIE]) {
        let (mut random, port) = (Random(seed), Arc::default());
        let mut db = empty(Options { keep_history: seed % 4 != 0, ..Options::default() });
        let limits = NodeLimits { weight: [16, 256][seed as usize % 2], rows: 16, ..SMALL };
        for step in 0..60 {
            let (before, transaction) = (db.clone(), random_transaction(&db, &mut random));
            db = commit(&db, &transaction);
            // A second transaction on the same value gets a layer of its own.
            let speculation = commit(&before, &random_transaction(&before, &mut random));
            if random.below(3) == 0 {
                db = indexed(&db, limits, &port).0;
                let runs =
                    db.base().unwrap().words().unwrap().runs(attribute(&db, "t/many")).unwrap().unwrap();
                kinds.extend(runs.iter().map(|run| (run.is_past, run.retractions > 0, runs.len() > 3)));
                assert!(!db.lacks_word_index());
            }
            let past = db.at(T(1 + random.below(db.basis().0))).unwrap_or_else(|_| db.clone()).fork();
            let branch = commit(
                &past,
                &format!(
                    "[[:db/add {0} :t/one {1:?}] [:db/revive {0}]]",
                    entity(random.below(30)),
                    random.text()
                ),
            );
            for db in [&db, &branch, &before, &speculation] {
                let (view, context) = (random_view(db, &mut random), format!("seed {seed}, step {step}"));
                check_view(&view, &mut random, &context);
                check_entities(&view, &mut random, &context);
            }
        }
    }
    assert!(
        kinds.is_superset(&[(true, true, true), (false, true, true), (false, false, false)].into()),
        "{kinds:?}"
    );
}

#[test]
fn a_transaction_that_changes_a_search_is_in_its_read_set() {
    let (mut random, mut db, mut unaffected) = (Random(1), empty(Options::default()), 0);
    for round in 0..600 {
        let (recorder, language) =
            (Arc::new(Recorder::new(usize::MAX)), (random.below(2) == 0).then_some(Language::English));
        let search = Search::parse(SEARCHES[random.below(9) as usize], language).unwrap();
        let scope = match round % 2 {
            0 => SearchScope::strings(attribute(&db, "t/one")),
            _ => entities(&db, [("t/one", 1.0), ("t/many", 1.0)]),
        };
        let found = |db: &Db| scope.search(db, &search, true, &|_, _| Ok(())).unwrap();
        let before = found(&db.recorded(recorder.clone()));
        let reads = recorder.finish().0;
        let a = if random.below(10) == 0 { "many" } else { "one" };
        db = commit(&db, &format!("[[:db/add {} :t/{a} {:?}]]", entity(random.below(30)), random.text()));
        let datoms = &db.log(db.basis(), T(db.basis().0 + 1), 1).unwrap()[0].datoms;
        if !datoms.iter().any(|datom| reads.contains(&datom.as_ref())) {
            assert_eq!(found(&db), before);
            unaffected += 1;
        }
    }
    assert!(unaffected > 20, "{unaffected}");
}

#[test]
fn a_whole_word_ranks_above_its_completions() {
    let texts = ["anna anna anna", "anne", "ann and a great many more words than any other text has"];
    let forms = (0..).zip(texts).map(|(n, text)| format!("[:db/add {} :t/one {text:?}]", entity(n)));
    let db = commit(&empty(Options::default()), &format!("[{}]", String::from_iter(forms)));
    for db in [indexed(&db, SMALL, &Arc::default()).0, db] {
        for search in [Search::plain("Ann", None), Search::parse("ann*", None).unwrap()] {
            let scores = Vec::from_iter(found(&db, "t/one", &search).iter().map(|it| it.score));
            assert!(scores[1] < scores[0] && scores[0] < scores[2], "{scores:?}");
        }
    }
}

/// `count` strings, each with a word of its own.
fn library(count: u64) -> Db {
    let text = |n| {
        format!(
            "[:db/add {} :t/one \"only{n} is one of many texts, with {} and {}\"]",
            entity(n),
            n % 97,
            n % 1009
        )
    };
    commit(&empty(Options::default()), &format!("[{}]", Vec::from_iter((0..count).map(text)).join(" ")))
}

#[test]
fn a_search_for_a_rare_word_reads_few_segments() {
    let (db, all) = indexed(&library(20_000), NodeLimits::FORMAT, &Arc::default());
    let reads = Arc::new(crate::segment::Reads::default());
    let counting = db.counting(&reads).unwrap();
    let before = reads.so_far().0;
    assert_eq!(found(&counting, "t/one", &Search::parse("only12345", None).unwrap()).len(), 1);
    let read = reads.so_far().0 - before;
    assert!(read <= 5 && all > 40, "{read} of {all} segments");
}

#[test]
fn an_excised_word_remains_in_no_segment() {
    let port = Arc::default();
    let db = indexed(&library(200), SMALL, &port).0;
    let db =
        indexed(&commit(&db, &format!("[[:db/add {} :t/one \"only150 again\"]]", entity(150))), SMALL, &port)
            .0;
    let db = commit(&db, &format!("[{{:db/excise {}}}]", entity(150)));
    assert_eq!(found(&db.history(), "t/one", &Search::parse("only150", None).unwrap()), []);
    assert_ne!(with_word(db.base().unwrap(), &port, "only150\0"), []);
    let db = indexed(&db, SMALL, &port).0;
    assert_eq!(with_word(db.base().unwrap(), &port, "only150"), []);
    assert_eq!(found(&db, "t/one", &Search::parse("only15*", None).unwrap()).len(), 10);
}

#[test]
fn edits_leave_few_runs_and_little_garbage() {
    let (port, mut random) = (Arc::default(), Random(2));
    let mut db = indexed(&library(300), NodeLimits { weight: 1024, ..SMALL }, &port).0;
    for round in 0..200 {
        let first = random.below(290);
        let edits = (first..first + 10).map(|n| format!("[:db/add {} :t/one \"round {round}\"]", entity(n)));
        db = indexed(
            &commit(&db, &format!("[{}]", Vec::from_iter(edits).join(" "))),
            NodeLimits { weight: 1024, ..SMALL },
            &port,
        )
        .0;
        let runs = db.base().unwrap().words().unwrap().runs(attribute(&db, "t/one")).unwrap().unwrap();
        if round >= 150 {
            db = commit(&db, &format!("[{{:db/excise {}}}]", entity(first)));
        }
        let present: u32 = runs.iter().filter(|run| !run.is_past).map(|run| run.documents).sum();
        assert!(runs.len() <= 12 && present <= 450, "{runs:?}");
    }
}
