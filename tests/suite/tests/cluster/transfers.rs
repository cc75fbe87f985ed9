//! Bulk loads and restores over a slow or failing link.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use annals_db::segment::Hash;
use annals_suite::harness::{Cli, Folder, accept, errors, eventually, files, ok};
use annals_wire::v1;
use annals_wire::v1::segment_service_client::SegmentServiceClient;
use futures_util::{StreamExt, stream};

use crate::wire::channel;

const RECORDS: usize = 5_000;
/// At this rate, the data that is in flight delays what follows it by more than the timeout of a probe.
const UPLINK_BYTES_PER_SECOND: f64 = 300_000.0;

/// Commands that reach the transactor over a slow link with an unlimited buffer, and the number of bytes that they send.
fn far_from(folder: &Folder) -> (Cli, Arc<AtomicUsize>) {
    let (listener, target) = (
        TcpListener::bind("127.0.0.1:0").expect("a loopback socket"),
        folder.profile().transactors.remove(0),
    );
    let port = |address: &str| format!(":{}\"", address.rsplit(':').next().expect("a loopback socket"));
    let relayed = listener.local_addr().expect("a loopback socket").to_string();
    let line = |line: &str| match line.starts_with("transactors") {
        true => line.replace(&port(&target), &port(&relayed)) + "\n",
        false => format!("{line}\n"),
    };
    let profile = folder.write("far.toml", folder.read("profile.toml").lines().map(line).collect::<String>());
    let sent = Arc::new(AtomicUsize::new(0));
    let counter = sent.clone();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            relay(client, TcpStream::connect(&target).expect("a loopback socket"), counter.clone());
        }
    });
    (folder.shell().with(&["--profile", &profile]), sent)
}

fn relay(mut client: TcpStream, mut server: TcpStream, sent: Arc<AtomicUsize>) {
    let (mut from, mut to) =
        (server.try_clone().expect("a loopback socket"), client.try_clone().expect("a loopback socket"));
    std::thread::spawn(move || std::io::copy(&mut from, &mut to));
    let (buffer, buffered) = mpsc::channel();
    std::thread::spawn(move || {
        let mut bytes = [0; 8192];
        while let Ok(count @ 1..) = client.read(&mut bytes) {
            sent.fetch_add(count, Ordering::Relaxed);
            drop(buffer.send(bytes[..count].to_vec()));
        }
    });
    std::thread::spawn(move || {
        for bytes in buffered {
            std::thread::sleep(Duration::from_secs_f64(bytes.len() as f64 / UPLINK_BYTES_PER_SECOND));
            drop(server.write_all(&bytes));
        }
        server.shutdown(Shutdown::Both)
    });
}

#[test]
fn a_slow_upload_is_not_taken_for_a_silent_server() {
    let folder = Folder::serving(&[]);
    let (far, sent) = far_from(&folder);
    let row = |n: usize| format!("{n},x{}\n", Hash::of(&n.to_le_bytes()).to_hex());
    folder.write("item.csv", format!("n,text\n{}", (0..RECORDS).map(row).collect::<String>()));
    folder.ok(&["db", "create", "shop"]);
    let import = far.output(&["import", "shop", "item.csv", "--yes"]);
    assert!(ok(&import).starts_with(&format!("{RECORDS} lines")), "{import:?}");
    assert!(errors(&import).contains("path: bulk load") && !errors(&import).contains("continuing"));

    folder.ok(&["backup", "shop", "backup"]);
    let sizes =
        files(folder.path().join("backup/seg")).into_iter().map(|file| file.metadata().unwrap().len());
    let (size, sent) = (sizes.sum::<u64>() as usize, sent.load(Ordering::Relaxed));
    assert!((size / 2..size + size / 5).contains(&sent), "{sent} bytes were sent for {size}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_segments_of_a_call_that_does_not_finish_are_kept() {
    let folder = Folder::serving(&[]);
    let (profile, client) = (folder.profile(), folder.client());
    let mut service = SegmentServiceClient::new(channel(&profile, &profile.transactors[0]));
    let name = [Hash::of(b"arrived").0.to_vec().into()];
    eventually("the segment is kept", async || {
        let segments = stream::iter([v1::KeepRequest { data: b"arrived"[..].into() }]);
        let mut request = tonic::Request::new(segments.chain(stream::pending()));
        request.set_timeout(Duration::from_millis(200));
        service.keep(request).await.unwrap_err();
        accept(client.lacking_segments(&name).await.unwrap(), Vec::is_empty)
    })
    .await;
}
