//! A client that streams small messages faster than the server consumes them, one per frame as grpc-go does.

use annals_wire::v1;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::stand::TIMEOUT;
use crate::writer::Writer;

const MESSAGES: usize = 20_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_messages_far_ahead_of_their_answers_cut_no_connection() {
    let service = Writer::default();
    let stand = service.clone().serve().await;
    let mut client = TransactServiceClient::new(stand.channel.clone());

    let (send, requests) = mpsc::channel(1);
    let mut answers = client.transact_stream(ReceiverStream::new(requests)).await.unwrap().into_inner();
    for _ in 0..MESSAGES {
        let transaction = v1::StreamedTransaction {
            tx_id: vec![0; 16].into(),
            tx_data: "[]".to_owned(),
            ..Default::default()
        };
        let request = Some(v1::transact_stream_request::Request::Transaction(transaction));
        let sent = send.send(v1::TransactStreamRequest { request }).await;
        sent.expect("the connection lives");
        // What is ready together would travel in one frame.
        tokio::task::yield_now().await;
    }
    drop(send);
    client.tx_status(v1::TxStatusRequest::default()).await.expect("other calls go on");
    service.go.notify_one();
    for answered in 0..MESSAGES {
        let answer = tokio::time::timeout(TIMEOUT, answers.message()).await.expect("an answer in time");
        assert!(answer.unwrap().is_some(), "{answered} answers");
    }
    assert!(answers.message().await.unwrap().is_none());
}
