//! Index scans and filtered results, paged with unary calls that alternate between two peers; entities and counts.

use annals_client::{Client, Edn, Read, ReadLevel, Row, Walk};
use annals_suite::harness::Folder;
use annals_wire::v1;
use annals_wire::v1::read_chunk_request::Request as Asked;
use annals_wire::v1::value::Kind;

use crate::load::{self, DATABASE, ITEMS};
use crate::messages::{at_least, history};
use crate::wire::{Peer, in_chunks, options_of, peers, request, rows_of};

const ROWS: usize = 20_000;

/// Checks that a result that is read in small chunks has the rows of `whole`.
async fn same_in_chunks(peers: &[Peer], mut request: Asked, whole: &[Row]) {
    *options_of(&mut request) = v1::StreamOptions { chunk_bytes: 32 << 10, ..Default::default() };
    same(&in_chunks(peers, request).await.0, whole);
}

/// Says where two results part.
fn same(rows: &[Row], whole: &[Row]) {
    let differ = rows.iter().zip(whole).position(|(x, y)| x != y);
    assert_eq!(differ.map(|at| (at, &rows[at], &whole[at])), None);
    assert_eq!(rows.len(), whole.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn walks_and_filtered_results_go_on_at_either_peer() {
    let (folder, client) = load::serve(&["--peers", "2"]).await;
    client.transact(DATABASE, "[{:db/ident :item/n :db/index true}]").await.expect("it is indexed");
    let even = "[{:db/ident :f/even? :db/fn {:params [?a ?v] :where [(or-join [?a ?v] (and [?x :db/ident :item/n] [(!= ?x ?a)]) (and [?a :db/ident :item/n] [(even? ?v)]))]}}]";
    client.transact(DATABASE, even).await.expect("the predicate");
    let t = load::fill(&client, ROWS).await;
    load::sync_peers(&folder, DATABASE, Some(t)).await;
    let peers = peers(&folder);
    let filtered = Read { filters: vec!["(f/even? ?a ?v)".to_owned()], ..Read::default() };
    let value =
        v1::DatabaseValue { filters: filtered.filters.clone(), ..request(t).database.expect("made with it") };

    walked(&client, &peers, &filtered, &value).await;

    let whole = load::rows(client.query(DATABASE, ITEMS, &[], &filtered).await.expect("the query")).await;
    assert_eq!(whole.len(), ROWS / 2);
    let query = v1::QueryRequest { database: Some(value.clone()), ..request(t) };
    same_in_chunks(&peers, Asked::Query(query), &whole).await;

    let mode = v1::DatomsMode::Datoms;
    let components = [":item/n".to_owned()];
    let whole = client.datoms(DATABASE, v1::IndexKind::Aevt, mode, &components, &filtered).await;
    let whole = load::rows(whole.expect("the datoms")).await;
    assert_eq!(whole.len(), ROWS / 2);
    let request = v1::DatomsRequest {
        database: Some(value.clone()),
        index: v1::IndexKind::Aevt.into(),
        mode: mode.into(),
        components: components.to_vec(),
        ..v1::DatomsRequest::default()
    };
    same_in_chunks(&peers, Asked::Datoms(request), &whole).await;

    counts_and_entities(&client, &filtered).await;
}

async fn walked(client: &Client, peers: &[Peer], filtered: &Read, value: &v1::DatabaseValue) {
    let walk = Walk {
        index: v1::IndexKind::Avet,
        selector: "[:item/n]".to_owned(),
        start: vec![":item/n".to_owned(), "15000".to_owned()],
        reverse: true,
    };
    let whole = load::rows(client.index_pull(DATABASE, &walk, filtered).await.expect("the walk")).await;
    assert_eq!(whole.len(), 7501);
    assert_eq!(whole[1][0].get("item/n").and_then(Edn::as_long), Some(14_998));
    let request = v1::IndexPullRequest {
        database: Some(value.clone()),
        index: walk.index.into(),
        selector: walk.selector.clone(),
        start: walk.start.clone(),
        reverse: true,
        ..v1::IndexPullRequest::default()
    };
    same_in_chunks(peers, Asked::IndexPull(request), &whole).await;
}

async fn counts_and_entities(client: &Client, filtered: &Read) {
    let stats = client.db_stats(DATABASE, filtered).await.expect("the counts");
    let items = stats.attributes.iter().find(|held| held.ident == "item/n").expect("items are counted");
    assert_eq!(
        (items.datoms, items.current, items.entities),
        (ROWS as u64 / 2, ROWS as u64 / 2, ROWS as u64 / 2)
    );
    let entity =
        client.entity(DATABASE, &[":item/n".to_owned()], &[], filtered).await.expect("the attribute");
    assert_eq!(entity[0].get("db/index").and_then(Edn::as_bool), Some(true));
    let late = Read {
        options: v1::StreamOptions { timeout_ms: 1, ..v1::StreamOptions::default() },
        filters: vec!["(f/even? ?a ?v)".to_owned(); 16],
        ..Read::default()
    };
    // A linearizable read could spend this time on its confirmation.
    let client = client.with_read_level(ReadLevel::Session);
    let refused = client.db_stats(DATABASE, &late).await.expect_err("sixteen filters take longer than this");
    assert_eq!(refused.code(), annals_client::Code::DeadlineExceeded);
}

/// Reads a result by unary calls that alternate between the peers. Checks that no chunk crosses a multiple of its
/// `chunk_rows`, which changes after the first call.
async fn by_rows(
    peers: &[Peer],
    request: &Asked,
    sizes: [u32; 2],
    offset: i64,
    limit: Option<i64>,
) -> Vec<Row> {
    let (mut rows, mut options) = (Vec::new(), v1::StreamOptions { offset, limit, ..Default::default() });
    for call in 0.. {
        options.chunk_rows = sizes[call.min(1)];
        let mut request = request.clone();
        *options_of(&mut request) = options.clone();
        let next = v1::ReadChunkRequest { request: Some(request) };
        let response =
            peers[call % peers.len()].clone().read_chunk(next).await.expect("a chunk").into_inner();
        if let Some(chunk) = response.chunk {
            let (read, size) = (rows_of(&chunk), options.chunk_rows as usize);
            assert!(
                size == 0 || rows.len() % size + read.len() <= size,
                "{} after {}",
                read.len(),
                rows.len()
            );
            rows.extend(read);
            options.resume_token = chunk.resume_token;
        }
        if response.trailer.is_some() {
            break;
        }
    }
    rows
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_read_ends_its_chunks_at_multiples_of_chunk_rows() {
    let (folder, client) = load::serve(&["--peers", "2"]).await;
    client.transact(DATABASE, "[{:db/ident :item/n :db/index true}]").await.expect("it is indexed");
    let query = request(load::fill(&client, 3000).await);
    let (database, index, start) =
        (query.database.clone(), v1::IndexKind::Avet.into(), vec![":item/n".to_owned()]);
    let selector = "[:item/n]".to_owned();
    let peers = peers(&folder);
    for request in [
        Asked::Datoms(v1::DatomsRequest { database: database.clone(), index, ..Default::default() }),
        Asked::Log(v1::LogRequest { database: database.clone(), ..Default::default() }),
        Asked::IndexPull(v1::IndexPullRequest { database, index, selector, start, ..Default::default() }),
        Asked::Query(query),
    ] {
        let whole = by_rows(&peers[..1], &request, [0, 0], 0, None).await;
        assert!(whole.len() >= 3000);
        same(&by_rows(&peers, &request, [7, 450], 0, None).await, &whole);
        same(&by_rows(&peers[..1], &request, [450, 7], 5, Some(600)).await, &whole[5..605]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_resume_at_either_peer() {
    let (folder, client) = load::serve(&["--peers", "2"]).await;
    let (t, peers) = (load::fill(&client, 3000).await, peers(&folder));
    for clauses in [
        "(optional [?e :item/n ?x] [(even? ?x)])",
        "(optional [?e :item/n ?x] [(even? ?x)]) :order-by ?x :desc :nil-first",
        "[(mod ?n 7) ?part] [(over (lag ?n) :partition-by ?part :order-by ?n) ?x] :order-by ?x",
        r#"[(date-add #inst "2026" ?n :day "Europe/Berlin") ?x]"#,
    ] {
        let query = format!("[:find ?x ?n :where [?e :item/n ?n] {clauses}]");
        let request = Asked::Query(v1::QueryRequest { query, ..request(t) });
        let whole = by_rows(&peers[..1], &request, [0, 0], 0, None).await;
        assert_eq!(whole.len(), 3000, "{clauses}");
        same(&by_rows(&peers, &request, [7, 450], 0, None).await, &whole);
    }
}

#[tokio::test]
async fn a_value_has_the_same_type_next_to_nil() {
    let (folder, client) = load::serve(&[]).await;
    let query = "[:find ?n ?x ?pair :order-by ?n
                  :where [?e :item/n ?n] (optional [?x :item/n ?n] [(even? ?n)] [(tuple ?n 1) ?pair])]";
    let request = v1::QueryRequest { query: query.to_owned(), ..request(load::fill(&client, 2).await) };
    let next = v1::ReadChunkRequest { request: Some(Asked::Query(request)) };
    let chunk = peers(&folder)[0].clone().read_chunk(next).await.expect("a result").into_inner().chunk;
    let kinds = |column: &v1::Column| match &column.kind {
        Some(v1::column::Kind::Values(list)) => {
            Vec::from_iter(list.values.iter().flat_map(|it| it.kind.clone()))
        }
        other => panic!("{other:?}"),
    };
    let columns = chunk.expect("a chunk").columns;
    assert!(matches!(kinds(&columns[1])[..], [Kind::RefValue(_), Kind::NilValue(_)]), "{columns:?}");
    assert!(matches!(kinds(&columns[2])[..], [Kind::TupleValue(_), Kind::NilValue(_)]), "{columns:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reverse_seek_is_the_reverse_of_the_index_up_to_its_position() {
    use v1::IndexKind::{Aevt, Avet, Eavt, Vaet};
    let folder = Folder::serving(&[]);
    let (client, mut random) = (folder.client(), fastrand::Rng::with_seed(annals_seeds::first_seed(37)));
    load::create(&client).await;
    let schema = "[{:db/ident :item/n :db/index true}
                   {:db/ident :item/to :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
                   {:db/ident :item/price :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one :db/index true}]";
    client.transact(DATABASE, schema).await.expect("the schema");
    // Sparse explicit ids with a history, and more consecutive ids than one buffer holds.
    for round in 0..3 {
        let item = |e: u64| {
            format!(
                "{{:db/id {} :item/n {} :item/to {} :item/price {}.5M}}",
                e * e * e,
                round % 2,
                e % 9 + 1,
                e % 50
            )
        };
        client
            .transact(DATABASE, &format!("[{}]", (1..500).map(item).collect::<String>()))
            .await
            .expect("items");
    }
    let database = history(at_least(DATABASE, load::fill(&client, ROWS).await));
    let peers = peers(&folder);
    let scan = |index: v1::IndexKind, mode: v1::DatomsMode, components: Vec<String>| {
        let (database, index, mode) = (Some(database.clone()), index.into(), mode.into());
        Asked::Datoms(v1::DatomsRequest { database, index, mode, components, ..Default::default() })
    };
    let reverse = |index, components| scan(index, v1::DatomsMode::ReverseSeek, components);
    for (index, order) in [(Eavt, [0, 1, 2]), (Aevt, [1, 0, 2]), (Avet, [1, 2, 0]), (Vaet, [2, 1, 0])] {
        let mut all =
            by_rows(&peers, &scan(index, v1::DatomsMode::Datoms, Vec::new()), [0, 0], 0, None).await;
        all.reverse();
        same(&by_rows(&peers, &reverse(index, Vec::new()), [0, 0], 0, None).await, &all);
        for length in [1, 2, 3, 1, 2, 3] {
            let key = |row: &Row| order[..length].iter().map(|at| row[*at].to_string()).collect::<Vec<_>>();
            let position = key(&all[random.usize(..all.len())]);
            let first = all.iter().position(|row| key(row) == position).expect("it is from a row");
            let expected: Vec<Row> = all.iter().skip(first + 2).take(300).cloned().collect();
            // The second call has another chunk size, so it resumes from the token alone.
            same(&by_rows(&peers, &reverse(index, position), [101, 0], 2, Some(300)).await, &expected);
        }
    }
    let between = reverse(Avet, vec![":item/n".to_owned(), "77.5".to_owned()]);
    assert_eq!(by_rows(&peers, &between, [0, 0], 0, Some(1)).await[0][2].as_long(), Some(77));
}
