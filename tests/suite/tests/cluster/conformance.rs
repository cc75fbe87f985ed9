//! Runs the cases against a cluster, through the thin client, an embedded peer and the HTTP protocols.
//!
//! `ANNALS_CASE=area/id` runs one case and prints each step with its result. `ANNALS_SAMPLE=N` runs one case in N.

use std::sync::Arc;

use annals_suite::Selection;
use annals_suite::embedded::Embedded;
use annals_suite::harness::Folder;
use annals_suite::http::{OverHttp, Protocol};
use annals_suite::remote::Remote;
use annals_suite::suite::{EXTERNAL, SELF_CONTAINED, has_external_data};

fn over_grpc(selection: &Selection, cases: &[&str]) {
    let folder = Folder::serving(&["--peers", "2"]);
    selection.check(Arc::new(Remote::new(folder.client()).expect("a runtime")), cases);
}

fn in_embedded_peer(selection: &Selection, cases: &[&str]) {
    let folder = Folder::serving(&[]);
    let (config, identity) = folder.embedded();
    let store = folder.path().join("store").canonicalize().expect("the store is there");
    let peer = Embedded::start(folder.client(), config, identity, &format!("file://{}", store.display()));
    selection.check(Arc::new(peer.expect("the peer follows the group")), cases);
}

fn over_http(protocol: Protocol, selection: &Selection, cases: &[&str]) {
    let folder = Folder::serving(&[]);
    let [url, key] = &folder.web();
    selection.check(Arc::new(OverHttp::new(folder.client(), protocol, url, key).expect("a client")), cases);
}

#[test]
fn the_thin_client_answers_every_case() {
    over_grpc(&Selection::sampled("pending.edn"), SELF_CONTAINED);
}

#[test]
fn an_embedded_peer_answers_every_case() {
    in_embedded_peer(&Selection::sampled("pending.edn"), SELF_CONTAINED);
}

#[test]
fn the_native_http_api_passes_every_case() {
    over_http(Protocol::Native, &Selection::sampled("native-http.edn"), SELF_CONTAINED);
}

#[test]
fn the_datomic_protocol_passes_every_case() {
    over_http(Protocol::Datomic, &Selection::sampled("datomic-protocol.edn").compatible(), SELF_CONTAINED);
}

#[test]
fn every_protocol_passes_the_cases_on_external_data() {
    if has_external_data() {
        over_grpc(&Selection::all("pending.edn"), EXTERNAL);
        in_embedded_peer(&Selection::all("pending.edn"), EXTERNAL);
        over_http(Protocol::Native, &Selection::all("native-http.edn"), EXTERNAL);
        over_http(Protocol::Datomic, &Selection::all("datomic-protocol.edn").compatible(), EXTERNAL);
    }
}
