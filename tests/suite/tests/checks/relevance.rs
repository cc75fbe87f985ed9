//! The ranking of full-text search, on the Cranfield collection.

#![allow(clippy::print_stdout)]

use std::collections::BTreeSet;

use annals_db::text::{Language, Search};
use annals_db::{Context, Db, Incarnation, Keyword, Options, transact};
use annals_edn::{Edn, read_one};
use annals_suite::data::shared;
use annals_suite::harness::skip_test;
use serde_json::Value;

fn commit(db: &Db, text: &str) -> Db {
    let context = Context { ..Context::default() };
    db.apply(&transact(db, &read_one(text).expect("it is EDN"), &context).expect("it is valid"))
        .expect("it follows")
}

/// The normalized discounted cumulative gain of the best ten matches for any of the words of `query`.
fn ndcg(db: &Db, query: &Value, language: Option<Language>) -> f64 {
    let words = query["text"].as_str().expect("a string").split(|c: char| !c.is_ascii_alphanumeric());
    let search =
        Search::parse(&Vec::from_iter(BTreeSet::from_iter(words)).join(" "), language).expect("only words");
    let a = db.schema().attribute_of(&Keyword::new("doc/text")).expect("it is installed").id;
    let mut matches = db.search(a, &search.with_limit(10), false, &|_, _| Ok(())).expect("it is in memory");
    matches.sort_by(|x, y| y.score.total_cmp(&x.score));
    let (relevant, gain) =
        (query["relevant"].as_array().expect("ids"), |rank: usize| 1.0 / (rank as f64 + 2.0).log2());
    let ranks = (0..matches.len()).filter(|rank| relevant.contains(&matches[*rank].e.0.into()));
    ranks.map(gain).sum::<f64>() / (0..relevant.len().min(10)).map(gain).sum::<f64>()
}

#[test]
fn searches_rank_relevant_documents_first_in_external_data() {
    let directory = shared().join("data/cranfield");
    if !directory.is_dir() {
        return skip_test(&format!("{} is missing", directory.display()));
    }
    let read = |name: &str| -> Vec<Value> {
        let text = std::fs::read_to_string(directory.join(name)).expect("it is readable");
        text.lines().map(|line| serde_json::from_str(line).expect("it is JSON")).collect()
    };
    let schema = "[{:db/ident :doc/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/fulltext true}]";
    let form = |it: &Value| {
        format!("[:db/add {} :doc/text {}]", it["id"], Edn::string(it["text"].as_str().expect("a string")))
    };
    let db = commit(&Db::empty(Incarnation(1), Options::default()), schema);
    let db = commit(&db, &format!("[{}]", String::from_iter(read("documents.jsonl").iter().map(form))));
    let queries = read("queries.jsonl");
    for (language, goal) in [(None, 0.34), (Some(Language::English), 0.37)] {
        let mean = queries.iter().map(|query| ndcg(&db, query, language)).sum::<f64>() / queries.len() as f64;
        println!("nDCG@10 with stemming {language:?}: {mean:.4}");
        assert!(mean >= goal, "{mean}");
    }
}
