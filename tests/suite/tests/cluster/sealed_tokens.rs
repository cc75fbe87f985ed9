//! Sealed resume tokens: who can use them, on which server, and for how long.

use annals_client::Code;
use annals_db::{Incarnation, T};
use annals_edn::Error;
use annals_peer_server::api::read::cursor::token::Token;
use annals_suite::harness::Folder;
use annals_wire::from_status;
use annals_wire::v1;
use annals_wire::v1::access_change::Change;
use annals_wire::v1::read_chunk_request::Request as Read;
use bytes::Bytes;

use crate::messages::{latest, query};
use crate::policies::{LISTS, MEMBER, REMOVE_ANN, TEXTS, User, create_lists, grant, rows_of, until};

const ITEMS: usize = 600;

fn read(resume_token: Bytes) -> Read {
    let options = Some(v1::StreamOptions { chunk_bytes: 1000, resume_token, ..Default::default() });
    Read::Query(v1::QueryRequest { options, ..query(latest(LISTS), TEXTS) })
}

fn token_of(response: &v1::ReadChunkResponse) -> Bytes {
    response.chunk.as_ref().expect("a chunk").resume_token.clone()
}

fn code<T>(result: Result<T, Error>) -> Option<Code> {
    result.err().map(|error| error.code())
}

/// Creates the lists, whose items alternate.
async fn fill(folder: &Folder) {
    let admin = folder.client();
    create_lists(&admin, LISTS).await;
    let item = |n: usize| {
        format!(r#"{{:item/list [:list/name "{}"] :item/text "{n:04}"}}"#, ["ours", "theirs"][n % 2])
    };
    let items: String = (0..2 * ITEMS).map(item).collect();
    admin.transact(LISTS, &format!("[{items}]")).await.expect("the items");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_continues_on_any_server_under_the_policy_that_it_started_with() {
    let folder = Folder::serving(&["--peers", "2"]);
    fill(&folder).await;
    let ann = User::with_policy(&folder, "ann", &[LISTS], MEMBER).await;
    let mut response = ann.chunk(0, read(Bytes::new())).await.expect("the first chunk");
    let moved = REMOVE_ANN.replace("]]", r#"] [:db/add [:list/name "theirs"] :list/member "key:ann"]]"#);
    folder.client().transact(LISTS, &moved).await.expect("she moves to the other list");
    for peer in [0, 1] {
        assert_eq!(ann.texts(peer, latest(LISTS)).await.expect("a new result")[0], r#""0001""#);
    }
    let (mut rows, mut calls) = (Vec::new(), 0);
    loop {
        rows.extend(response.chunk.iter().flat_map(rows_of));
        if response.trailer.is_some() {
            break;
        }
        calls += 1;
        response = ann.chunk(calls % 2, read(token_of(&response))).await.expect("the next chunk");
    }
    let ours = (0..ITEMS).map(|n| format!(r#""{:04}""#, 2 * n)).chain([r#""milk""#.to_owned()]);
    assert_eq!(rows, ours.collect::<Vec<_>>());
    assert!(calls >= 3, "{calls} calls");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_needs_the_same_principal_rights_and_secret() {
    let folder = Folder::serving(&[]);
    let admin = folder.client();
    fill(&folder).await;
    let ann = User::with_policy(&folder, "ann", &[LISTS], MEMBER).await;
    let bob = User::with_policy(&folder, "bob", &[LISTS], MEMBER).await;
    // The server keeps the cursor of each of these results.
    let first = ann.chunk(0, read(Bytes::new())).await.expect("a chunk");
    let bobs = token_of(&bob.chunk(0, read(Bytes::new())).await.expect("a chunk"));
    assert_eq!(code(bob.chunk(0, read(token_of(&first))).await), Some(Code::CursorMismatch));
    let mut changed = token_of(&first).to_vec();
    changed[60] ^= 1;
    assert_eq!(code(ann.chunk(0, read(changed.into())).await), Some(Code::CursorInvalid));

    let header = first.header.clone().expect("a header");
    let incarnation = Incarnation::from_bytes(header.incarnation[..].try_into().expect("16 bytes"));
    let request = u64::from_be_bytes(header.cursor_id[..].try_into().expect("8 bytes"));
    let unsealed = Token { request, rows: 5, databases: vec![(incarnation, T(header.basis_t))], lead: None };
    let unsealed = read(unsealed.encode().into());
    assert_eq!(code(ann.chunk(0, unsealed.clone()).await), Some(Code::CursorExpired));
    let request = v1::ReadChunkRequest { request: Some(unsealed) };
    let resumed = crate::wire::peers(&folder)[0].read_chunk(request).await.expect("a certificate may use it");
    assert_eq!(rows_of(&resumed.into_inner().chunk.expect("a chunk"))[0], r#""0005""#);

    let narrowed = grant("ann", &[LISTS], r#"(list/member? ?e "nobody")"#);
    admin.update_access(vec![Change::ReplaceGrant(narrowed)]).await.expect("another policy");
    until(Some(Code::CursorExpired), async || ann.chunk(0, read(token_of(&first))).await).await;
    let bobs = token_of(&bob.chunk(0, read(bobs)).await.expect("his rights are the same"));

    admin.update_access(vec![Change::TokenSecret(vec![7; 32].into())]).await.expect("another secret");
    until(Some(Code::CursorExpired), async || bob.chunk(0, read(bobs.clone())).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_search_does_not_continue_from_the_token_of_an_earlier_release() {
    const SEARCH: &str = r#"[:find ?text :where [(fulltext $ :item/text "0*") [[_ ?text]]]]"#;
    let folder = Folder::serving(&[]);
    fill(&folder).await;
    let function = r#"[{:db/ident :item/search
                        :db/fn {:find [?text] :where [[(fulltext $ :item/text "0*") [[_ ?text]]]]}}]"#;
    folder.client().transact(LISTS, function).await.expect("a stored function");
    for (text, args, is_search) in [
        (TEXTS, vec![], false),
        (SEARCH, vec![], true),
        ("[:find ?text :where [(item/search) [[?text]]]]", vec![], true),
        ("[:find ?text :in $ ?query :where [(q ?query $) [[?text]]]]", vec![SEARCH.to_owned()], true),
    ] {
        let chunk = async |resume_token| {
            let options = Some(v1::StreamOptions { chunk_rows: 5, resume_token, ..Default::default() });
            let request = v1::QueryRequest { options, args: args.clone(), ..query(latest(LISTS), text) };
            let request = v1::ReadChunkRequest { request: Some(Read::Query(request)) };
            let response = crate::wire::peers(&folder)[0].read_chunk(request).await;
            response.map(tonic::Response::into_inner).map_err(|status| from_status(&status))
        };
        let first = chunk(Bytes::new()).await.expect("a chunk");
        let header = first.header.clone().expect("a header");
        let incarnation = Incarnation::from_bytes(header.incarnation[..].try_into().expect("16 bytes"));
        let request = u64::from_be_bytes(header.cursor_id[..].try_into().expect("8 bytes"));
        let earlier =
            Token { request, rows: 5, databases: vec![(incarnation, T(header.basis_t))], lead: None };
        assert_eq!(
            code(chunk(earlier.encode().into()).await),
            is_search.then_some(Code::CursorMismatch),
            "{text}"
        );
        // The first request uses the parked cursor, and the second runs the query again.
        for _ in 0..2 {
            let second = chunk(token_of(&first)).await.expect("its own token continues it");
            assert_eq!(second.chunk.expect("a chunk").rows_sent, 10, "{text}");
        }
    }
}
