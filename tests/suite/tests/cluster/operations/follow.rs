//! `LiveService.Follow`: complete transactions, resumption, policies and the errors that end it.

use annals_client::{Bearer, Code};
use annals_suite::harness::PATIENCE;
use annals_transport::TlsIdentity;
use annals_wire::v1::live_service_client::LiveServiceClient;
use annals_wire::{Cell, Rows, from_status, v1};
use tonic::Streaming;

use crate::messages::{exactly, history, value};
use crate::operations::access_table::PAIR;
use crate::operations::live_streams::{DATABASE, Site, jwt};

struct Follower(Streaming<v1::FollowResponse>);

impl Follower {
    async fn start(site: &Site, credential: &str, request: v1::FollowRequest) -> Result<Follower, Code> {
        let identity = TlsIdentity::anonymous(&site.cluster.admin.ca).expect("the CA");
        let channel = crate::wire::open(&site.cluster.endpoints().0, &identity);
        let request =
            Bearer::new(credential).and_then(|bearer| bearer.request(request)).expect("a credential");
        let responses = LiveServiceClient::new(channel).follow(request).await;
        responses
            .map(|responses| Follower(responses.into_inner()))
            .map_err(|status| from_status(&status).code())
    }

    async fn next(&mut self) -> Result<v1::FollowResponse, Code> {
        let response = tokio::time::timeout(PATIENCE, self.0.message()).await.expect("a response in time");
        Ok(response.map_err(|status| from_status(&status).code())?.expect("it ends only with an error"))
    }

    /// The t and the value of each string up to transaction `t`, and the number of responses with datoms.
    async fn through(&mut self, t: u64) -> (Vec<(u64, String)>, usize) {
        let (mut strings, mut chunks, mut through_t) = (Vec::new(), 0, 0);
        while through_t < t {
            let response = self.next().await.expect("a response");
            if let Some(chunk) = &response.datoms {
                let rows = Rows::new(chunk).expect("rows");
                let is_first = |row: &usize| *row == 0 || rows.edn(*row, 0).ok() != rows.edn(row - 1, 0).ok();
                assert_eq!(response.marks.len(), (0..rows.len()).filter(is_first).count());
                for row in 0..rows.len() {
                    let Cell::Long(t) = rows.cell(row, 0) else { panic!("the first column is t") };
                    assert!(t.cast_unsigned() > through_t, "transaction {t} was reported as complete");
                    let value = rows.edn(row, 3).expect("a value");
                    strings.extend(value.as_str().map(|text| (t.cast_unsigned(), text.to_owned())));
                }
                chunks += 1;
            }
            through_t = response.through_t;
        }
        (strings, chunks)
    }

    async fn error(mut self) -> Code {
        loop {
            if let Err(code) = self.next().await {
                return code;
            }
        }
    }
}

fn after(after_t: Option<u64>) -> v1::FollowRequest {
    v1::FollowRequest { database: Some(value(DATABASE)), after_t, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_gets_whole_transactions_from_any_t_under_its_policy() {
    let site = Site::start().await;
    let start = site.commit(r#"[{:note/tenant "earlier"}]"#).await;
    let mut now = Follower::start(&site, PAIR, after(None)).await.expect("a stream");
    let first = now.next().await.expect("a response");
    assert_eq!((first.through_t, first.datoms, first.incarnation.len()), (start, None, 16));

    let tenants: Vec<String> = (0..300).map(|number| format!("{number:04000}")).collect();
    let notes: Vec<String> = tenants.iter().map(|tenant| format!("{{:note/tenant {tenant:?}}}")).collect();
    let large = site.commit(&format!("[{}]", notes.concat())).await;
    let last = site.commit(r#"[{:note/tenant "acme"} {:note/tenant "globex"}]"#).await;
    let small = [(last, "acme".to_owned()), (last, "globex".to_owned())];
    let (mut strings, chunks) = now.through(last).await;
    strings.sort();
    assert!(
        strings == tenants.into_iter().map(|tenant| (large, tenant)).chain(small.clone()).collect::<Vec<_>>()
    );
    assert!(chunks > 4, "{chunks}");

    let mut resumed = Follower::start(&site, PAIR, after(Some(large))).await.expect("a stream");
    assert_eq!(resumed.through(last).await, (small.to_vec(), 1));
    let mut tenant =
        Follower::start(&site, &jwt("ann", "acme", 3600), after(Some(0))).await.expect("a stream");
    let mut visible = tenant.through(last).await.0;
    visible.retain(|(t, _)| *t >= start);
    assert_eq!(visible, small[..1]);
    site.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_hides_the_id_in_a_mark_but_not_a_rollback() {
    const ID_BITS: u64 = (1 << 20) - 1;
    let site = Site::start().await;
    let t = site.commit(r#"[{:note/tenant "globex"}]"#).await;
    let tenant = jwt("ann", "acme", 3600);
    let first = async |credential: &str, seen| {
        Follower::start(&site, credential, v1::FollowRequest { seen, ..after(Some(t)) }).await?.next().await
    };
    let v1::FollowResponse { incarnation, mark, .. } = first(PAIR, None).await.expect("a response");
    let with = |mark| Some(v1::Position { incarnation: incarnation.clone(), t, mark });
    let other_id = (mark & !ID_BITS) | ((mark & ID_BITS) % ID_BITS + 1);
    assert_eq!(first(PAIR, with(other_id)).await.err(), Some(Code::Diverged));
    assert_eq!(first(&tenant, with(other_id)).await.map(|response| response.mark), Ok(mark & !ID_BITS));
    assert_eq!(first(&tenant, with(mark + ID_BITS + 1)).await.err(), Some(Code::Diverged));
    site.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_ends_with_the_reason() {
    let site = Site::start().await;
    let of = |database| v1::FollowRequest { database: Some(database), ..after(None) };
    for (request, code) in [
        (after(Some(u64::MAX)), Code::InvalidArgument),
        (of(history(value(DATABASE))), Code::InvalidArgument),
        (of(exactly(DATABASE, 1)), Code::InvalidArgument),
        (of(v1::DatabaseValue { with: vec!["[]".into()], ..value(DATABASE) }), Code::InvalidArgument),
        (of(v1::DatabaseValue { incarnation: vec![1; 16].into(), ..value(DATABASE) }), Code::DbNotFound),
        (of(value("missing")), Code::DbNotFound),
    ] {
        assert_eq!(Follower::start(&site, PAIR, request.clone()).await.err(), Some(code), "{request:?}");
    }
    let client = site.cluster.client();
    client.create_database("gone", v1::DatabaseOptions::default(), false).await.expect("a database");
    let deleted = Follower::start(&site, PAIR, of(value("gone"))).await.expect("a stream");
    let drained = Follower::start(&site, PAIR, after(None)).await.expect("a stream");
    client.delete_database("gone").await.expect("deleted");
    assert_eq!(deleted.error().await, Code::DbNotFound);
    assert_eq!(tokio::join!(drained.error(), site.cluster.stop()).0, Code::Draining);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_leaves_a_server_that_is_cut_off() {
    let mut site = Site::start().await;
    let follower = Follower::start(&site, PAIR, after(None)).await.expect("a stream");
    site.cluster.members.remove(0).stop().await;
    assert_eq!(follower.error().await, Code::Unreachable);
    site.cluster.stop().await;
}
