//! What a replica needs from a live stream: points of the history, and fragments.

use annals_client::Code;
use annals_suite::harness::Folder;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::{Message, v1};

use super::stream::{Caller, Stream, first_request};
use super::transactions::{message, result};
use super::{Cluster, NUMBERS, SHOP, query};
use crate::messages::latest;
use crate::wire;

async fn open(folder: &Folder, open: v1::LiveOpen) -> Stream {
    let open = Some(v1::LiveOpen { database: Some(latest(SHOP)), for_replica: true, ..open });
    Caller::admin(folder, 0)
        .call(v1::LiveRequest { open, ..Default::default() })
        .await
        .expect("the stream opens")
}

#[tokio::test]
async fn only_points_of_the_history_are_accepted_before_and_after_an_index_job() {
    let Cluster { folder, admin: client } = Cluster::with_shop(1).await;
    let mut stream = open(&folder, v1::LiveOpen::default()).await;
    stream.update().await;
    let v1::LiveAdvance { basis_t: t, instant_ms, fingerprint, .. } = stream.basis.clone();
    let seen = v1::HistoryPoint { t, instant_ms, fingerprint };
    let points = [
        (seen.clone(), true),
        (v1::HistoryPoint { fingerprint: vec![0; 16].into(), ..seen.clone() }, false),
        (v1::HistoryPoint { fingerprint: Default::default(), ..seen.clone() }, true),
        (v1::HistoryPoint { instant_ms: instant_ms + 1, ..seen.clone() }, false),
        (v1::HistoryPoint { t: u64::MAX, ..seen }, false),
        (v1::HistoryPoint::default(), true),
    ];
    for round in 0..2 {
        let transaction = |(n, (point, _)): (u64, &(v1::HistoryPoint, bool))| v1::LiveTransaction {
            made_on: vec![point.clone()],
            ..message(10 * round + n, "[{:item/n 2}]")
        };
        let transactions = (0..).zip(&points).map(transaction).collect();
        stream.send(v1::LiveRequest { transactions, ..Default::default() });
        for (outcome, (point, is_known)) in stream.outcomes(points.len()).await.iter().zip(&points) {
            let expected = (!is_known).then_some(Code::Diverged);
            assert_eq!(result(outcome).err(), expected, "{point:?}");
            let mut other =
                open(&folder, v1::LiveOpen { seen: Some(point.clone()), ..Default::default() }).await;
            assert_eq!(other.try_update().await.err().map(|error| error.code()), expected, "{point:?}");
        }
        client.checkpoint(SHOP, annals_client::DEFAULT_TIMEOUT).await.unwrap();
    }
    // A copy that was committed stays committed.
    let again = v1::LiveTransaction { made_on: vec![points[1].0.clone()], ..message(0, "[{:item/n 2}]") };
    stream.send(v1::LiveRequest { transactions: vec![again], ..Default::default() });
    assert_eq!(result(&stream.outcomes(1).await[0]), Ok(t + 1));
}

#[tokio::test]
async fn a_large_response_is_divided_only_on_request() {
    let Cluster { folder, .. } = Cluster::with_shop(4000).await;
    let mut rows = Vec::new();
    for fragments in [false, true] {
        let mut request = first_request(latest(SHOP), &[query(NUMBERS)]);
        request.open.iter_mut().for_each(|open| open.fragments = fragments);
        let mut stream = Caller::admin(&folder, 0).call(request).await.unwrap();
        stream.update().await;
        assert_eq!(stream.frames.iter().all(|frame| frame.encoded_len() < 17_000), fragments);
        let joined: Vec<u8> = stream.frames.iter().flat_map(|frame| frame.fragment.clone()).collect();
        stream.frames.push(v1::LiveResponse::decode(&joined[..]).unwrap());
        let changes = stream.frames.into_iter().flat_map(|frame| frame.changes);
        rows.push(changes.flat_map(|change| change.rows).collect::<Vec<_>>());
    }
    assert_eq!(rows[0].iter().map(|chunk| chunk.row_count).sum::<u32>(), 4000);
    assert_eq!(rows[0], rows[1]);
}

#[tokio::test]
async fn the_writer_rejects_a_stream_from_another_history() {
    let Cluster { folder, admin: client } = Cluster::with_shop(1).await;
    let t = client.transact(SHOP, "[]").await.unwrap().t;
    // A peer server would keep retrying.
    let (config, identity) = folder.embedded();
    let mut service = TransactServiceClient::new(wire::open(&config.transactors[0], &identity));
    for seen_t in [t - 1, t, t + 1] {
        let seen_lineage = vec![1; 16].into();
        let start =
            v1::TransactStreamStart { database: SHOP.into(), seen_t, seen_lineage, ..Default::default() };
        let first =
            v1::TransactStreamRequest { request: Some(v1::transact_stream_request::Request::Start(start)) };
        let call = async {
            service.transact_stream(futures_util::stream::iter([first])).await?.into_inner().message().await
        };
        assert_eq!(annals_wire::from_status(&call.await.unwrap_err()).code(), Code::NotReady);
    }
}
