//! Transactions that share a call.

use std::sync::atomic::Ordering;

use annals_edn::Code;
use annals_transport::Transactions;
use annals_wire::{from_status, v1};
use futures_util::FutureExt;
use tokio::task::JoinSet;
use tonic::Request;

use crate::stand::TIMEOUT;
use crate::writer::Writer;

/// The t at which a transaction was committed, or why it was not.
async fn transact(way: Transactions, tx_data: String) -> Result<u64, Code> {
    let request = v1::TransactRequest { tx_data, ..Default::default() };
    let answer = tokio::time::timeout(TIMEOUT, way.transact(Request::new(request))).await;
    let answer = answer.expect("an answer in time").map_err(|status| from_status(&status).code())?;
    Ok(answer.into_inner().report.unwrap().t)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_is_answered_when_it_is_decided() {
    let service = Writer::default();
    let stand = service.clone().serve().await;
    let way = Transactions::over(stand.channel.clone());
    let waiting = tokio::spawn(transact(way.clone(), "wait".to_owned()));
    let mut others = JoinSet::new();
    for n in 0..500 {
        let way = way.clone();
        let tx_data = if n % 5 == 0 { "refuse".to_owned() } else { n.to_string() };
        others.spawn(async move { (n, transact(way, tx_data).await) });
    }
    while let Some(answered) = others.join_next().await {
        let (n, answer) = answered.unwrap();
        assert_eq!(answer, if n % 5 == 0 { Err(Code::CasFailed) } else { Ok(n) });
    }
    assert!(!waiting.is_finished());
    service.go.notify_one();
    assert_eq!(waiting.await.unwrap(), Ok(0));
    let large = format!("7{}", " ".repeat(100_000));
    assert_eq!(transact(way, large).await, Ok(0));
    let calls = [&service.shared, &service.alone].map(|calls| calls.load(Ordering::SeqCst));
    assert_eq!(calls, [1, 1], "all on one call, but the large one");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_drains_answers_what_it_has_taken() {
    let service = Writer::default();
    let stand = service.clone().serve().await;
    let way = Transactions::over(stand.channel.clone());
    // It is queued by its first poll, so the server has it when it responds to the next one.
    let mut waiting = Box::pin(transact(way.clone(), "wait".to_owned()));
    assert_eq!((&mut waiting).now_or_never(), None);
    assert_eq!(transact(way.clone(), "3".to_owned()).await, Ok(3));
    service.draining.cancel();
    service.go.notify_one();
    assert_eq!(waiting.await, Ok(0));
    // The next one uses a call of its own if the shared call ends just before it is queued. If it was sent, the
    // client cannot tell this end of the call from one by a proxy.
    let late = transact(way, "4".to_owned()).await;
    assert!(matches!(late, Err(Code::Unreachable | Code::Draining | Code::UnknownOutcome)), "{late:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_server_gets_a_call_for_each() {
    let service = Writer { is_old: true, ..Writer::default() };
    let stand = service.clone().serve().await;
    let way = Transactions::over(stand.channel.clone());
    assert_eq!(transact(way.clone(), "1".to_owned()).await, Ok(1));
    assert_eq!(transact(way, "2".to_owned()).await, Ok(2));
    assert_eq!(service.alone.load(Ordering::SeqCst), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_is_reported_as_unimplemented_may_have_passed_its_transaction_on() {
    let stand = Writer { is_old: true, ..Writer::default() }.serve().await;
    let way = Transactions::over(stand.channel.clone());
    assert_eq!(transact(way.clone(), "refuse".to_owned()).await, Err(Code::UnknownOutcome));
    assert_eq!(transact(way, "refuse".to_owned()).await, Err(Code::CasFailed));
}
