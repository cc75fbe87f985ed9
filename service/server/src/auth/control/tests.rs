//! Tests of authentication, forwarding and the rights that rules give.

mod model;

use annals_edn::{Edn, read_one};
use annals_transport::auth::serial::serial_of;
use annals_transport::auth::supported_version;
use v1::AccessRole::{Admin, Reader, Writer};
use v1::access_change::Change;

use super::*;
use crate::auth::permit::Permit;
use crate::auth::{Caller, check_change, routes};

const QUERY: &str = "/annals.v1.QueryService/Query";
const TRANSACT: &str = "/annals.v1.TransactService/Transact";

/// Accepts `SUBJECT.CLAIMS`, where the claims are an EDN map with string keys, and counts its work.
#[derive(Default)]
struct Tokens {
    verified: AtomicU64,
    generation: AtomicU64,
}

impl TokenVerifier for Tokens {
    fn verify(&self, token: &str, _: bool) -> Result<Option<VerifiedToken>, Error> {
        self.verified.fetch_add(1, Relaxed);
        let (subject, claims) = token.split_once('.').ok_or_else(|| rejected("invalid", "not a token"))?;
        let claim = |(name, value): &(Edn, Edn)| (name.as_str().unwrap().to_owned(), value.clone());
        let claims = read_one(claims).unwrap().as_map().unwrap().iter().map(claim).collect();
        let expires_ms = if subject == "late" { 1 } else { i64::MAX };
        Ok(Some(VerifiedToken { subject: subject.to_owned(), claims, expires_ms }))
    }

    fn refresh(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {})
    }

    fn generation(&self) -> u64 {
        self.generation.load(Relaxed)
    }
}

fn grant(principal: &str, role: v1::AccessRole, databases: &[&str], read: &str) -> v1::Grant {
    v1::Grant {
        name: principal.to_owned(),
        principal: principal.to_owned(),
        role: role.into(),
        databases: databases.iter().map(ToString::to_string).collect(),
        policy: (!read.is_empty()).then(|| v1::Policy { read: read.to_owned(), ..Default::default() }),
        ..Default::default()
    }
}

fn claim(name: &str, edn: &str) -> v1::Claim {
    v1::Claim { name: name.to_owned(), edn: edn.to_owned() }
}

fn install(access: &AccessControl, keys: &[v1::AccessKey], grants: &[v1::Grant]) {
    let (revision, keys, grants) = (access.revision() + 1, keys.to_vec(), grants.to_vec());
    access.install(&v1::AccessRules { revision, cluster_version: 2, keys, grants, ..Default::default() });
}

fn with_tokens(access: AccessControl) -> (AccessControl, Arc<Tokens>) {
    let tokens = Arc::new(Tokens::default());
    access.set_verifier(tokens.clone());
    (access, tokens)
}

fn bearer(access: &AccessControl, text: &str) -> Result<Arc<Principal>, Error> {
    access.authenticate(text, Attempt::First).map(Option::unwrap)
}

fn certificate(access: &AccessControl, path: &str) -> Result<Arc<Principal>, Error> {
    let uris = [format!("annals://dev/{path}")];
    access.current(Arc::new(Principal::of_certificate("dev", &uris, &[], Some("1f".to_owned()))))
}

fn permit(access: &AccessControl, principal: Result<Arc<Principal>, Error>, path: &str) -> Permit {
    Permit::new(access, routes::find(path).unwrap(), principal.unwrap(), None, || 2).unwrap()
}

fn code<T>(result: Result<T, Error>) -> Option<Code> {
    result.err().map(|error| error.code())
}

#[test]
fn an_unknown_id_a_wrong_secret_and_a_revoked_key_give_the_same_error() {
    let access = AccessControl::default();
    let [(key, record), (revoked, revoked_record), (unknown, _)] =
        ["a", "b", "c"].map(|name| keys::generate(name, "key:app", 0));
    install(&access, &[record.clone(), revoked_record], &[]);
    assert_eq!(bearer(&access, &revoked).unwrap().describe().credential, "access key b");
    install(&access, &[v1::AccessKey { expires_ms: 1, ..record }], &[]);
    let wrong = format!("{}{}", &key[..24], "0".repeat(64));
    let errors = [&unknown, &wrong, &revoked, "annals_", "annals_aééééééééé"]
        .map(|text| format!("{:?}", bearer(&access, text).unwrap_err()));
    assert!(errors.iter().all(|error| *error == errors[0]), "{errors:?}");
    assert_eq!(bearer(&access, &key).unwrap_err().message(), "the access key a has expired");
}

#[test]
fn a_token_is_verified_once_for_each_set_of_signing_keys() {
    let (access, tokens) = with_tokens(AccessControl::default());
    for role in [Reader, Writer] {
        install(&access, &[], &[grant("jwt:*", role, &[], "")]);
        for user in 0..1_000 {
            assert_eq!(bearer(&access, &format!("u{user}.{{}}")).unwrap().role(), Role::of(role));
        }
    }
    assert_eq!(tokens.verified.load(Relaxed), 1_000);
    tokens.generation.store(1, Relaxed);
    assert!(access.authenticate("u1.{}", Attempt::Throttled).unwrap().is_none());
    bearer(&access, "u1.{}").unwrap();
    assert_eq!(tokens.verified.load(Relaxed), 1_001);
    assert_eq!(bearer(&access, "late.{}").unwrap_err().message(), "the JWT has expired");
}

#[test]
fn stale_rules_stop_every_client_except_an_admin_certificate_in_a_recovery() {
    let (access, _) = with_tokens(AccessControl::new(Duration::from_secs(3_600)));
    let (key, record) = keys::generate("app", "key:app", 0);
    access.set_pairs(Vec::new(), vec![("k".into(), "s,1".into())], None);
    install(&access, &[record], &[grant("key:app", Admin, &[], ""), grant("jwt:*", Admin, &[], "")]);
    let outcomes = |path| {
        let bearers = [key.as_str(), "ann.{}", "k:s,1"].map(|text| bearer(&access, text));
        let holders =
            ["client/a?roles=writer", "client/b?roles=admin&databases=shop", "client/c?roles=admin"];
        let holders = holders.into_iter().chain(["node/1"]).map(|holder| certificate(&access, holder));
        let open = |principal| Permit::new(&access, routes::find(path).unwrap(), principal, None, || 2);
        bearers.into_iter().chain(holders).map(|principal| code(principal.and_then(open))).collect::<Vec<_>>()
    };
    let stale = Some(Code::AccessStale);
    for (path, for_node) in [(QUERY, stale), (TRANSACT, None)] {
        assert_eq!(outcomes(path), [stale, stale, stale, stale, stale, stale, for_node], "{path}");
    }
    for path in ["/annals.v1.AdminService/Status", "/annals.v1.QueryService/Log"] {
        assert_eq!(outcomes(path), [stale, stale, stale, stale, stale, None, None], "{path}");
    }
    assert!(annals_wire::error::asks_to_reconnect(&bearer(&access, &key).unwrap_err()));
    access.confirm(Instant::now());
    assert_eq!(outcomes(QUERY), [None; 7]);
}

#[test]
fn a_certificate_that_has_had_a_policy_has_only_its_grants() {
    let access = AccessControl::default();
    let roles = || {
        let bob = certificate(&access, "client/bob?roles=admin").unwrap();
        ["docs", "copy"].map(|database| bob.rights.role_for(database))
    };
    install(&access, &[], &[grant("cert:bob", Reader, &["docs"], "")]);
    assert_eq!(roles(), [Some(Role::Admin); 2]);
    install(&access, &[], &[grant("cert:bob", Reader, &["docs"], "doc/read?")]);
    assert_eq!(roles(), [Some(Role::Reader), None]);
    let restricted_certificates = vec!["cert:bob".to_owned()];
    access.install(&v1::AccessRules { revision: 9, restricted_certificates, ..Default::default() });
    assert_eq!(roles(), [None, None]);
}

#[test]
fn every_kind_of_caller_is_forwarded_with_the_rights_of_the_receiver() {
    let (key, record) = keys::generate("app", "key:app", 0);
    let records = [v1::AccessKey { claims: vec![claim("org", "7")], ..record }];
    let grants =
        ["key:app", "jwt:ann", "cert:bob"].map(|id| grant(id, Writer, &["shop"], "(doc/read? ?claim/org)"));
    let [sender, receiver] = [with_tokens(AccessControl::default()).0, AccessControl::default()];
    install(&sender, &records, &grants);
    install(&receiver, &records, &grants);
    sender.set_pairs(vec![("k".into(), "s".into())], Vec::new(), Some(vec!["shop".into()]));
    sender.allow_anonymous();
    let node = permit(&receiver, certificate(&receiver, "node/peer-1"), TRANSACT).caller().clone();
    let principals = [&key, "ann.{\"org\" [1 \"é\"]}", "k:s"].map(|text| bearer(&sender, text));
    let others = [certificate(&sender, "client/bob"), Ok(sender.anonymous().unwrap())];
    let callers: Vec<Caller> = principals
        .into_iter()
        .chain(others)
        .map(|principal| permit(&sender, principal, TRANSACT).caller().clone())
        .collect();
    for caller in &callers {
        let received = node.on_behalf_of(&caller.encode("shop")).unwrap();
        assert_eq!((&received, received.rights_hash("shop")), (caller, caller.rights_hash("shop")));
        let forwarded = caller.encode("shop");
        assert!(bearer(&sender, str::from_utf8(&forwarded).unwrap()).is_err(), "it is not a credential");
    }
    install(&receiver, &[], &[]);
    let codes: Vec<_> =
        callers.iter().map(|caller| code(node.on_behalf_of(&caller.encode("shop")))).collect();
    let missing = Some(Code::RoleMissing);
    assert_eq!(codes, [Some(Code::Unauthenticated), missing, None, missing, None]);
}

#[test]
fn the_rights_hash_depends_only_on_the_claims_that_the_policy_uses() {
    let (access, _) = with_tokens(AccessControl::default());
    install(&access, &[], &[grant("jwt:*", Reader, &[], "(doc/read? ?e ?claim/org)")]);
    let hash = |token| permit(&access, bearer(&access, token), QUERY).caller().rights_hash("shop");
    let first = hash(r#"ann.{"org" 1 "iat" 1}"#);
    assert_eq!(first, hash(r#"ann.{"org" 1 "iat" 2}"#));
    assert_ne!(first, hash(r#"ann.{"org" 2 "iat" 1}"#));
    assert_ne!(first, hash(r#"bob.{"org" 1 "iat" 1}"#));
    install(&access, &[], &[grant("jwt:*", Reader, &[], "(doc/other? ?e ?claim/org)")]);
    assert_ne!(first, hash(r#"ann.{"org" 1 "iat" 1}"#));
}

#[test]
fn a_permit_lapses_only_if_its_own_rights_change() {
    let access = AccessControl::default();
    let own = grant("cert:ann", Admin, &[], "");
    install(&access, &[], std::slice::from_ref(&own));
    let mut permits = [QUERY, TRANSACT].map(|path| permit(&access, certificate(&access, "client/ann"), path));
    let mut after = |grants: &[v1::Grant]| {
        install(&access, &[], grants);
        permits.each_mut().map(|permit| code(permit.check()))
    };
    assert_eq!(after(&[own, grant("cert:bob", Reader, &[], "")]), [None, None]);
    assert_eq!(
        after(&[grant("cert:ann", Writer, &[], "")]),
        [Code::AccessStale, Code::UnknownOutcome].map(Some)
    );
    assert_eq!(
        after(&[grant("cert:ann", Reader, &[], "")]),
        [Code::AccessStale, Code::UnknownOutcome].map(Some)
    );
    assert_eq!(code(permits[1].caller().on_behalf_of(b"")), Some(Code::RoleMissing));
}

#[test]
fn stale_rules_serve_a_node_only_on_the_routes_of_nodes_and_of_recovery() {
    let access = AccessControl::new(Duration::from_secs(30));
    for (path, expected) in [
        ("/annals.v1.QueryService/Query", Some(Code::AccessStale)),
        ("/annals.v1.LiveService/Live", Some(Code::AccessStale)),
        ("/annals.v1.QueryService/Log", None),
        ("/annals.v1.SegmentService/Fetch", None),
        ("/annals.v1.RaftService/Vote", None),
        (routes::METRICS_PATH, None),
    ] {
        let node = certificate(&access, "node/1").unwrap();
        assert_eq!(
            code(Permit::new(&access, routes::find(path).unwrap(), node, None, || 2)),
            expected,
            "{path}"
        );
    }
}

#[test]
fn a_reused_name_applies_only_in_a_certificate_that_is_known_to_be_later() {
    let access = AccessControl::default();
    let history = v1::NameHistory { name: "shop".to_owned(), reused_ms: 1_000, ..Default::default() };
    access.install(&v1::AccessRules { revision: 1, name_histories: vec![history], ..Default::default() });
    let issued_at = |ms| {
        annals_transport::auth::serial::generate(ms)
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<Vec<_>>()
            .concat()
    };
    let uris = ["annals://dev/client/a?roles=reader&databases=shop".to_owned()];
    for (serial, applies) in [(issued_at(999), false), (issued_at(1_001), true), ("7f".repeat(20), false)] {
        let holder =
            access.current(Arc::new(Principal::of_certificate("dev", &uris, &[], Some(serial)))).unwrap();
        assert_eq!(holder.has_for(Role::Reader, "shop"), applies);
        assert!(!holder.has_for(Role::Reader, "other"));
    }
}

#[test]
fn finalizing_ends_the_calls_of_older_nodes() {
    let access = AccessControl::default();
    let open = |path, user_agent: &[u8]| {
        let sender = certificate(&access, path).unwrap();
        Permit::new(&access, routes::find(QUERY).unwrap(), sender, None, || {
            supported_version(Some(user_agent))
        })
    };
    let (old, new) = (&b"tonic/0.14"[..], &b"annals-cluster/2 tonic/0.14"[..]);
    let senders = [("node/1", old), ("node/1", new), ("client/a?roles=admin", old)];
    let mut permits = senders.map(|(path, user_agent)| open(path, user_agent).unwrap());
    install(&access, &[], &[]);
    access.install(&v1::AccessRules { cluster_version: 1, ..Default::default() });
    let expected = [Some(Code::ClusterVersion), None, None];
    assert_eq!(permits.each_mut().map(|permit| code(permit.check())), expected);
    assert_eq!(senders.map(|(path, user_agent)| code(open(path, user_agent))), expected);
}

#[test]
fn an_explanation_names_the_grants_that_do_not_apply() {
    let access = AccessControl::default();
    let staff = v1::Grant { when: vec![claim("group", "\"staff\"")], ..grant("jwt:*", Writer, &["sh*"], "") };
    install(&access, &[], &[staff.clone(), grant("jwt:ann", Reader, &["wages"], "")]);
    let notes = [
        "the grant jwt:* applies only with the claims group = \"staff\"",
        "the grant jwt:ann does not cover this database",
    ];
    let explain = |claims| access.assume("jwt:ann", claims).unwrap().explain("shop");
    assert_eq!(explain(None), (None, vec![], notes.map(String::from).to_vec()));
    let claims = crate::auth::parse_claims(&staff.when).ok();
    assert_eq!(explain(claims), (Some(Role::Writer), vec![staff], vec![notes[1].to_owned()]));
    assert_eq!(code(access.assume("key:none", None)), Some(Code::AccessNotFound));
    assert_eq!(code(access.assume("ann", None)), Some(Code::InvalidArgument));
}

#[test]
fn a_change_that_contains_a_key_is_rejected_without_quoting_it() {
    let check = |change| check_change(&v1::AccessChange { change: Some(change) });
    let (key, record) = keys::generate("app", "key:app", 0);
    let valid = grant("key:app", Reader, &["*"], "");
    for change in [
        Change::CreateGrant(v1::Grant { principal: format!("key:{key}"), ..valid.clone() }),
        Change::CreateGrant(v1::Grant { name: key.clone(), ..valid.clone() }),
        Change::ReplaceGrant(v1::Grant { when: vec![claim("a", &format!("{key:?}"))], ..valid }),
        Change::CreateKey(v1::AccessKey { name: key.clone(), ..record }),
        Change::RevokeCertificate(v1::RevokedCertificate {
            serial: "a".to_owned(),
            note: key.clone(),
            ..Default::default()
        }),
        Change::RemoveGrant(format!("{key} ")),
    ] {
        let error = format!("{:?}", check(change).unwrap_err());
        assert!(error.contains("contains an access key") && !error.contains(&key[24..]), "{error}");
    }
    check(Change::RemoveGrant(key)).unwrap();
}

#[test]
fn invalid_changes_are_rejected_with_their_cause() {
    let check = |change| check_change(&v1::AccessChange { change: Some(change) });
    let policy = |read| grant("jwt:*", Reader, &["*"], read);
    check(Change::CreateKey(keys::generate("app", "key:app", 0).1)).unwrap();
    check(Change::CreateGrant(policy("(doc/read? ?e ?claim/sub ?principal [:a 1])"))).unwrap();
    check(Change::CreateGrant(grant("key:app", Writer, &["shop", "t-*", "*"], "doc/read?"))).unwrap();
    for (grant, cause) in [
        (grant("node:1", Reader, &[], ""), "invalid principal"),
        (grant("key:*", Reader, &[], ""), "invalid key name"),
        (grant("key:a", v1::AccessRole::Unspecified, &[], ""), "the role must be"),
        (grant("key:a", Writer, &[], ""), "must name its databases"),
        (grant("key:a", Admin, &[], "doc/read?"), "cannot have a policy"),
        (grant("key:a", Reader, &["a*b"], ""), "invalid database name or prefix"),
        (v1::Grant { when: vec![claim("a", "1")], ..grant("cert:a", Reader, &[], "") }, "has no claims"),
        (v1::Grant { when: vec![claim("a", "[")], ..policy("") }, "not valid EDN"),
        (v1::Grant { policy: Some(v1::Policy::default()), ..policy("") }, "needs a read predicate"),
        (policy("(doc/read? ?e ?sub)"), "at byte 14: ?sub is neither"),
        (policy("(doc/read? [?claim/sub])"), "is neither"),
        (policy("()"), "name of a function"),
        (policy("(doc/read?"), "the read predicate is invalid"),
    ] {
        let error = check(Change::ReplaceGrant(grant)).unwrap_err();
        assert!(error.code() == Code::InvalidArgument && error.message().contains(cause), "{error:?}");
    }
    for text in ["0A:1B", "serial=0A1B\n", "0x000a1b"] {
        assert_eq!(serial_of(text).as_deref(), Some("a1b"));
    }
    assert_eq!([serial_of(""), serial_of("ca.pem")], [None, None]);
}
