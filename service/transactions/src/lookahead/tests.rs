//! A minimal writer on a simulated bucket.

use std::collections::VecDeque;

use annals_db::SimulatedRemote;
use annals_db::build::{SegmentSink, build_with_small_leaves};
use annals_db::segment::{Base, Build, Hash, MemoryPort};
use annals_db::{Db, Incarnation, Limits, Lineage, Options};
use annals_query::Datalog;
use annals_query::policy::Policies;
use bytes::Bytes;

use super::*;
use crate::evaluate::Evaluator;

const ITEMS: usize = 4_000;
const SCHEMA: &str = "[
  {:db/ident :item/code :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
  {:db/ident :item/count :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
  {:db/ident :item/add
   :db/fn {:params [?code] :where [[?e :item/code ?code] [?e :item/count ?old] [(inc ?old) ?new]]
           :tx [[:db/add ?e :item/count ?new]]}}]";

type Outcome = Result<Bytes, String>;

struct Sink(MemoryPort);

impl SegmentSink for Sink {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<(), Error> {
        self.0.put(hash, stored);
        Ok(())
    }
}

/// Evaluates `texts`, of which `clients` are queued at a time. Returns the outcomes, and the number of rehearsals.
fn write(db: &mut Db, texts: &[String], clients: usize) -> (Vec<Outcome>, usize) {
    let (functions, policies) = (Datalog::default(), Policies::default());
    let evaluator = Evaluator { limits: Limits::default(), functions: &functions, policies: &policies };
    let ids = u128::from(db.basis().0 + 1)..;
    let mut arrivals = ids.zip(texts).map(|(id, text)| Request::new(id, text.clone().into()));
    let (mut queue, mut outcomes, rehearsals) = (VecDeque::new(), Vec::new(), Cell::new(0));
    loop {
        let room = clients - queue.len();
        queue.extend(arrivals.by_ref().take(room).map(|request| (request, Lookahead::default())));
        let Some((request, lookahead)) = queue.front_mut() else { return (outcomes, rehearsals.get()) };
        if lookahead.is_waiting(false) {
            let queued = queue.iter_mut().map(|(request, lookahead)| Queued {
                sent_id: request.tx_id,
                lookahead,
                request,
                author: None,
            });
            fetch_ahead(
                queued,
                1,
                |_, id| CommittedRequest::find(db, id),
                |evaluation| {
                    rehearsals.set(rehearsals.get() + 1);
                    evaluator.rehearse(db, evaluation);
                },
            );
        } else if let Some(result) =
            lookahead.attempt(request, false, || evaluator.evaluate(db, &Evaluation::new(request, 1)))
        {
            outcomes.push(result.as_ref().map(|it| it.encoded.clone()).map_err(|error| format!("{error:?}")));
            *db = result.map_or_else(|_| db.clone(), |it| it.after);
            queue.pop_front();
        }
    }
}

/// A database in memory, and the same in a bucket with a cache of four segments.
fn databases() -> (Db, Db, Arc<SimulatedRemote>) {
    let mut warm = Db::empty(Incarnation(7), Options::default());
    let items: String = (0..ITEMS).map(|code| format!("{{:item/code {code} :item/count 0}}")).collect();
    assert!(write(&mut warm, &[SCHEMA.to_owned(), format!("[{items}]")], 1).0.iter().all(Result::is_ok));
    let (build, mut sink) =
        (Build { incarnation: Incarnation(7), raft_index: 1 }, Sink(MemoryPort::default()));
    let root = build_with_small_leaves(&warm, build, Lineage::default(), 512, &mut sink).unwrap();
    let remote = SimulatedRemote::new(&sink.0, 4);
    let cold = Db::open(Base::open(root, remote.clone()).unwrap());
    remote.take_counts();
    (warm, cold, remote)
}

fn codes(count: usize) -> impl Iterator<Item = usize> {
    (0..count).map(|n| n * 1_237 % ITEMS)
}

#[test]
fn queued_transactions_share_their_round_trips() {
    let forms: [fn(usize) -> String; 3] = [
        |code| format!("[{{:item/code {code} :item/count 1}}]"),
        |code| format!("[[:db/cas [:item/code {code}] :item/count 0 1]]"),
        |code| format!("[[:item/add {code}]]"),
    ];
    for form in forms {
        let ((mut warm, mut cold, remote), texts) = (databases(), Vec::from_iter(codes(128).map(form)));
        let (expected, rehearsals) = write(&mut warm, &texts, 32);
        assert!(expected.iter().all(Result::is_ok), "{:?}", expected[0]);
        assert_eq!(rehearsals, 0, "nothing is rehearsed while nothing misses");
        assert_eq!(write(&mut cold, &texts, 32).0, expected);
        let (trips, segments) = remote.take_counts();
        assert!(segments > 100 && trips * 4 < segments, "{}: {trips} round trips for {segments}", texts[0]);
    }
}

#[test]
fn a_rehearsal_on_an_earlier_value_does_not_change_the_outcome() {
    let (mut warm, mut cold, _) = databases();
    let dependent = |code: usize| {
        let new = code + ITEMS;
        [
            format!("[[:item/add {code}]]"),
            format!("[[:db/cas [:item/code {code}] :item/count 0 5]]"),
            format!(
                "[[:db/cas [:item/code {code}] :item/count 1 2] [:db/add [:item/code {code}] :item/code {new}]]"
            ),
            format!("[[:db/retractEntity [:item/code {new}]]]"),
        ]
    };
    let texts = Vec::from_iter(codes(20).flat_map(dependent));
    let expected = write(&mut warm, &texts, 32).0;
    assert_eq!(expected.iter().filter(|outcome| outcome.is_err()).count(), 20);
    assert_eq!(write(&mut cold, &texts, 32).0, expected);
}

#[test]
fn the_calls_of_one_large_transaction_overlap() {
    let (mut warm, mut cold, remote) = databases();
    let calls: String = codes(500).map(|code| format!("[:item/add {code}]")).collect();
    let texts = [format!("[{calls}{}]", " ".repeat(MAX_REHEARSED_BYTES))];
    assert_eq!(write(&mut cold, &texts, 1), write(&mut warm, &texts, 1));
    let (trips, segments) = remote.take_counts();
    assert!(segments > 100 && trips <= 8 + segments / 20, "{trips} round trips for {segments}");
}

#[test]
fn a_fetch_that_fails_is_repeated_at_most_once() {
    let (_, mut cold, remote) = databases();
    remote.lose_segments();
    let (outcomes, _) = write(&mut cold, &["[[:item/add 7]]".to_owned()], 1);
    assert!(outcomes[0].as_ref().is_err_and(|error| error.contains("missing")), "{outcomes:?}");
    assert!(remote.take_counts().0 <= 2);
}
