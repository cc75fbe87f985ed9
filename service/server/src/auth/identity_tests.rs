//! Tests of identity parsing and of the roles that identities grant.

use annals_transport::auth::identity::*;

use super::Principal;

fn principal(uris: &[&str], hosts: &[&str]) -> Principal {
    let owned = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<String>>();
    Principal::new("dev", &owned(uris), &owned(hosts))
}

#[test]
fn identities_survive_their_uri() {
    for uri in [
        "annals://dev/node/1",
        "annals://dev/client/alice",
        "annals://dev/client/alice?roles=reader,writer",
        "annals://dev/client/alice?roles=writer&databases=shop,stock",
        "annals://dev/client/alice?roles=&databases=shop",
        "annals://dev/ca",
    ] {
        assert_eq!(Identity::parse(uri).expect(uri).to_string(), uri);
    }
}

#[test]
fn what_is_not_an_identity_is_none() {
    for uri in [
        "",
        "spiffe://dev/node/1",
        "annals://dev",
        "annals:///node/1",
        "annals://dev/node/",
        "annals://dev/node/1/2",
        "annals://dev/node/1?roles=admin",
        "annals://dev/client/alice?roles=node",
        "annals://dev/client/alice?roles=root",
        "annals://dev/client/alice?roles=reader&roles=admin",
        "annals://dev/client/alice?roles=reader&databases=",
        "annals://dev/client/alice?roles=reader&databases=a/b",
        "annals://dev/client/alice?roles=reader&until=noon",
        "annals://dev/client/a b",
        "annals://d/v/client/a\0",
    ] {
        assert_eq!(Identity::parse(uri), None, "{uri}");
    }
}

#[test]
fn a_dns_name_is_an_identity_too() {
    for (host, uri) in [
        ("1.node.music.annals.internal", "annals://music/node/1"),
        ("peer-1.node.music.annals.internal", "annals://music/node/peer-1"),
        ("shop.reader.music.annals.internal", "annals://music/client/shop?roles=reader"),
        ("a.admin.writer.music.annals.internal", "annals://music/client/a.admin?roles=writer"),
    ] {
        assert_eq!(Identity::parse_host(host).expect(host).to_string(), uri);
    }
    for host in [
        "node.music.annals.internal",
        "*.node.music.annals.internal",
        ".node.music.annals.internal",
        "1.node..annals.internal",
        "1.root.music.annals.internal",
        "1.node.music.annals.internal.example.com",
        "1.node.music.annals.example",
        "annals.internal",
    ] {
        assert_eq!(Identity::parse_host(host), None, "{host}");
    }
}

#[test]
fn roles_include_lower_ones_and_stay_in_their_cluster() {
    let writer = principal(&["annals://dev/client/a?roles=writer"], &[]);
    assert!(writer.has(Role::Reader) && writer.has(Role::Writer));
    assert!(!writer.has(Role::Admin) && !writer.has(Role::Node));
    let stranger = principal(&["annals://prod/node/1"], &["host", "x.admin.prod.annals.internal"]);
    assert!(!stranger.has(Role::Reader));
    assert_eq!(stranger.node_id(), None);
    assert_eq!(stranger.name, "annals://prod/node/1");
    assert_eq!(principal(&["annals://dev/node/7"], &[]).node_id(), Some("7"));
}

#[test]
fn a_certificate_may_do_what_any_of_its_identities_may() {
    let hosts = ["transactor.example", "1.node.dev.annals.internal", "2.node.dev.annals.internal"];
    let shared = principal(&[], &hosts);
    assert_eq!(shared.node_ids().collect::<Vec<_>>(), ["1", "2"]);
    assert!(shared.has_everywhere(Role::Node));
    let shop = "annals://dev/client/shop?roles=writer&databases=shop,stock";
    let both = principal(&[shop], &["shop.reader.dev.annals.internal"]);
    assert!(both.has_everywhere(Role::Reader) && both.has_for(Role::Reader, "wages"));
    assert!(both.has(Role::Writer) && !both.has_everywhere(Role::Writer));
    assert!(both.has_for(Role::Writer, "stock") && !both.has_for(Role::Writer, "wages"));
    assert!(!both.has_for(Role::Admin, "stock"));
}

#[test]
fn only_clients_are_limited_to_databases() {
    let client = Identity::client("dev", "a", &[Role::Writer]).unwrap();
    let limited = client.clone().limited_to(&["shop".into()]).unwrap();
    assert_eq!(limited.to_string(), "annals://dev/client/a?roles=writer&databases=shop");
    assert!(client.limited_to(&["a,b".into()]).is_err());
    assert!(Identity::node("dev", "1").unwrap().limited_to(&["shop".into()]).is_err());
}
