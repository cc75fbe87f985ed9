//! The frozen messages of a live stream keep their meaning: see tests/compatibility/README.md.

use std::collections::BTreeMap;
use std::path::Path;

use annals_client::Subject;
use annals_wire::{Message, v1};

use super::stream::{Caller, Subscription, first_request};
use super::transactions::{message, result};
use super::{Cluster, NUMBERS, QUOTIENTS, SHOP, query};
use crate::compatibility::frozen_with;
use crate::messages::latest;

/// The requests that a new set of frozen files starts from.
fn requests() -> Vec<v1::LiveRequest> {
    let subjects = [
        query(NUMBERS),
        query(QUOTIENTS),
        Subject::pull("[:item/n :item/tag]", &["[:item/id 1]".to_owned(), "[:item/id 2]".to_owned()]),
        Subject::scope("[:find ?e :in $ ?max :where [?e :item/n ?n] [(< ?n ?max)]]", &["3".to_owned()], None),
    ];
    let transactions = vec![
        message(0, "[{:item/id 1 :item/n 0 :item/tag :new} {:item/id 2 :item/n 4}]"),
        message(1, "[[:db/cas [:item/id 3] :item/n 0 1]]"),
    ];
    vec![first_request(latest(SHOP), &subjects), v1::LiveRequest { transactions, ..Default::default() }]
}

fn read<M: Message + Default>(file: &Path) -> Vec<M> {
    let bytes = std::fs::read(file).expect("the frozen file is there");
    let (mut rest, mut messages) = (&bytes[..], Vec::new());
    while !rest.is_empty() {
        messages.push(M::decode_length_delimited(&mut rest).expect("a frozen message"));
    }
    messages
}

fn write(file: &Path, messages: &[impl Message]) {
    let bytes: Vec<u8> = messages.iter().flat_map(Message::encode_length_delimited_to_vec).collect();
    std::fs::write(file, bytes).expect("a writable directory");
}

/// The subscriptions of `first` after `responses`.
fn replayed(first: &v1::LiveRequest, responses: &[v1::LiveResponse]) -> BTreeMap<u64, Subscription> {
    let subscriptions = first.subscribe.iter().map(|message| (message.id, Subscription::of(message.clone())));
    let mut subscriptions: BTreeMap<_, _> = subscriptions.collect();
    for change in responses.iter().flat_map(|response| &response.changes) {
        subscriptions.get_mut(&change.id).expect("a known id").apply(change);
    }
    subscriptions
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_live_requests_get_the_results_of_their_frozen_responses() {
    if let Some(directory) = std::env::var_os("ANNALS_FREEZE_LIVE") {
        return exchange(Path::new(&directory), true).await;
    }
    for directory in frozen_with("requests.binpb") {
        exchange(&directory, false).await;
    }
}

/// Sends the requests of `directory` to a new server. Compares the responses with the frozen ones, or freezes both.
async fn exchange(directory: &Path, freeze: bool) {
    let [requests_file, responses_file] =
        ["requests.binpb", "responses.binpb"].map(|name| directory.join(name));
    if freeze {
        std::fs::create_dir(directory).expect("a new directory");
        write(&requests_file, &requests());
    }
    let cluster = Cluster::with_shop(3).await;
    let (caller, requests) = (Caller::admin(&cluster.folder, 0), read::<v1::LiveRequest>(&requests_file));
    let mut stream = caller.call(requests[0].clone()).await.expect("a stream");
    let mut outcomes = stream.update().await.outcomes;
    stream.send(requests[1].clone());
    outcomes.extend(stream.outcomes(requests[1].transactions.len() - outcomes.len()).await);
    if freeze {
        return write(&responses_file, &stream.frames);
    }

    let responses = read::<v1::LiveResponse>(&responses_file);
    let frozen_outcomes = responses.iter().flat_map(|response| &response.outcomes).map(result);
    assert!(frozen_outcomes.eq(outcomes.iter().map(result)), "{outcomes:?}");
    let frozen = replayed(&requests[0], &responses);
    let results =
        |all: &BTreeMap<u64, Subscription>| all.values().map(Subscription::outcome).collect::<Vec<_>>();
    assert_eq!(results(&frozen), results(&stream.subscriptions));
    assert_eq!(results(&frozen).iter().map(Vec::len).collect::<Vec<_>>(), [3, 1, 2, 3]);
    // The frozen tokens are of another cluster, so they must give a reset instead of an error.
    let (resumed, update) = caller.resume(latest(SHOP), &frozen).await;
    assert!(update.has_reset(0) && results(&resumed.subscriptions) == results(&frozen));
}
