//! The schema and data of a tenant, and the calls that use them.

use std::cell::Cell;
use std::time::Instant;

use annals_client::{Client, Read};
use anyhow::{Result, ensure};

use super::cluster::Cluster;
use super::traffic::for_each;
use crate::random::Random;
use crate::report::Report;

/// The attributes that the calls use: name, type and further keys.
const ATTRIBUTES: [(&str, &str, &str); 6] = [
    ("id", "long", ":db/unique :db.unique/identity"),
    ("title", "string", ""),
    ("status", "string", ":db/index true"),
    ("owner", "long", ""),
    ("views", "long", ""),
    ("text", "string", ""),
];
/// The attributes that complete the schema to 30.
pub const UNUSED_ATTRIBUTES: usize = 24;
/// The documents that each database starts with. Later ones have higher ids.
pub const FIRST_DOCUMENTS: u64 = 5;
const FUNCTION: &str = "{:db/ident :doc/view :db/fn {:params [?id]
  :where [[?e :doc/id ?id] [?e :doc/views ?old] [(inc ?old) ?new]] :tx [[:db/add ?e :doc/views ?new]]}}";
const QUERY: &str = "[:find ?title ?status ?owner ?views :in $ ?id :where [?e :doc/id ?id]
  [?e :doc/title ?title] [?e :doc/status ?status] [?e :doc/owner ?owner] [?e :doc/views ?views]]";
/// Large enough that documents which are compressed together rarely overlap.
const CORPUS_BYTES: usize = 32 << 20;
const VOCABULARY: u64 = 20_000;
/// Letters in about their frequency in English.
const LETTERS: &[u8] =
    b"eeeeeeeeeeeetttttttttaaaaaaaaooooooooiiiiiiinnnnnnnsssssshhhhhhrrrrrrddddlllluuucccmmwwffggyyppbvk";

/// The source of documents. Their texts are words with Zipf's distribution, which compress about as well as prose.
pub struct Corpus {
    text: String,
    document_bytes: usize,
    next_id: Cell<u64>,
}

impl Corpus {
    pub fn new(document_bytes: usize) -> Corpus {
        let mut random = Random(1);
        let word = |rank: u64| -> String {
            let length = 2 + u64::from((rank + 1).ilog2()) / 3 + random.below(4);
            (0..length).map(|_| char::from(LETTERS[random.below(LETTERS.len() as u64) as usize])).collect()
        };
        let words: Vec<String> = (0..VOCABULARY).map(word).collect();
        let mut text = String::new();
        while text.len() < CORPUS_BYTES + document_bytes {
            text += &words[random.zipf(VOCABULARY) as usize];
            text += if random.below(12) == 0 { ". " } else { " " };
        }
        Corpus { text, document_bytes, next_id: Cell::new(FIRST_DOCUMENTS) }
    }

    /// The text of the document with this id.
    pub fn text(&self, id: u64) -> &str {
        &self.text[Random(id).below(CORPUS_BYTES as u64) as usize..][..self.document_bytes]
    }
}

/// The name of a tenant's database.
pub fn name(tenant: usize) -> String {
    format!("tenant-{tenant}")
}

/// Creates all databases, and reports the progress and the rate.
pub async fn create_all(report: &mut Report, cluster: &Cluster<'_>) -> Result<()> {
    let (all, started) = (cluster.plan.databases, Instant::now());
    let step = all.div_ceil(10).max(1000);
    for from in (0..all).step_by(step) {
        let to = all.min(from + step);
        for_each(cluster, from..to, async |tenant| create(&cluster.client, &name(tenant)).await).await?;
        cluster.note(report, &format!("{to} created after {:.1?}", started.elapsed()));
    }
    cluster.value(report, "creation", all as f64 / started.elapsed().as_secs_f64(), "tenants/s");
    Ok(())
}

/// Creates a database with the schema and the first documents.
pub async fn create(client: &Client, database: &str) -> Result<()> {
    let attribute = |name: &str, kind: &str, more: &str| {
        format!(
            "{{:db/ident :doc/{name} :db/valueType :db.type/{kind} :db/cardinality :db.cardinality/one {more}}}"
        )
    };
    let used = ATTRIBUTES.iter().map(|(name, kind, more)| attribute(name, kind, more));
    let unused =
        (0..UNUSED_ATTRIBUTES).map(|n| attribute(&format!("field{n}"), ["string", "long"][n % 2], ""));
    client.create_database(database, Default::default(), false).await?;
    client.transact(database, &format!("[{}{FUNCTION}]", used.chain(unused).collect::<String>())).await?;
    let documents: String = (0..FIRST_DOCUMENTS).map(|id| document(id, "Welcome")).collect();
    client.transact(database, &format!("[{documents}]")).await?;
    Ok(())
}

/// An entity map. `text` must not need escaping.
pub fn document(id: u64, text: &str) -> String {
    let owner = id % 50;
    format!(
        r#"{{:doc/id {id} :doc/title "Document {id}" :doc/status "open" :doc/owner {owner} :doc/views 0 :doc/text "{text}"}}"#
    )
}

/// Commits a new document, and returns its id.
pub async fn insert(cluster: &Cluster<'_>, tenant: usize) -> Result<u64> {
    let corpus = &cluster.corpus;
    let id = corpus.next_id.replace(corpus.next_id.get() + 1);
    cluster.client.transact(&name(tenant), &format!("[{}]", document(id, corpus.text(id)))).await?;
    Ok(id)
}

/// Changes one number in one of the first documents. `n` selects the document, and is the new value.
pub async fn update(client: &Client, tenant: usize, n: u64) -> Result<()> {
    client.transact(&name(tenant), &format!("[{{:doc/id {} :doc/owner {n}}}]", n % FIRST_DOCUMENTS)).await?;
    Ok(())
}

/// Increments a number in one of the first documents with a stored function.
pub async fn call_function(client: &Client, tenant: usize, n: u64) -> Result<()> {
    client.transact(&name(tenant), &format!("[[:doc/view {}]]", n % FIRST_DOCUMENTS)).await?;
    Ok(())
}

/// Reads four attributes of one of the first documents.
pub async fn query(client: &Client, tenant: usize, n: u64) -> Result<()> {
    let id = (n % FIRST_DOCUMENTS).to_string();
    let mut rows = client.query(&name(tenant), QUERY, &[id], &Read::default()).await?;
    ensure!(rows.next().await?.is_some() && rows.next().await?.is_none(), "not one row in {}", name(tenant));
    Ok(())
}
