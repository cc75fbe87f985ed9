//! Routing, credentials, roles and what is recorded about them.

use annals_server::auth::routes::{Access, Protocol, ROUTES};
use annals_transport::Role;
use http::{Method, Version};

use super::{PAIR, Site, VERSIONS, outcome};

const PULL: &str = "/annals.v1.QueryService/Pull";

#[tokio::test]
async fn a_route_needs_its_role_also_after_a_reroute() {
    let site = Site::start().await;
    for version in VERSIONS {
        for (role, statuses) in [
            (None, [200, 401, 401, 401, 401, 401, 401]),
            (Some(Role::Reader), [200, 200, 403, 403, 403, 403, 401]),
            (Some(Role::Writer), [200, 200, 200, 200, 403, 403, 401]),
            (Some(Role::Admin), [200, 200, 200, 200, 200, 200, 401]),
        ] {
            let client = site.client(version, role);
            let paths = ["open", "read", "write", "read/write", "admin", "read/admin", "open/read"];
            for (path, status) in paths.into_iter().zip(statuses) {
                let response = client.get(&format!("/t/{path}")).send().await.unwrap();
                let seen = (response.version(), response.status().as_u16());
                assert_eq!(seen, (version, status), "{role:?} at {path}");
                assert_eq!(response.headers().contains_key("www-authenticate"), status == 401);
            }
        }
    }
    site.counted("t/write", "OK", 8).await;
    site.counted("t/admin", "PERMISSION_DENIED", 8).await;
    site.counted("t/read", "OK", 6).await;
}

#[tokio::test]
async fn the_audit_log_has_writes_and_denials_under_their_final_route_and_request_id() {
    let site = Site::start().await;
    let client = site.client(Version::HTTP_11, None);
    let mut ids = Vec::new();
    for path in ["/t/read", "/t/open", "/t/read/write?secret", "/t/read/admin"] {
        let response = client.send(path).await;
        ids.push(response.headers()["x-request-id"].to_str().unwrap().to_owned());
        response.bytes().await.unwrap();
    }
    let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    let traced = client.get("/t/read").header("traceparent", format!("00-{trace}-00f067aa0ba902b7-00"));
    assert_eq!(traced.send().await.unwrap().headers()["x-request-id"], trace);
    let fields = ["request_id", "principal", "operation", "outcome"];
    let records = site.records(3).await;
    let seen: Vec<_> = records.iter().map(|it| fields.map(|name| it[name].as_str().unwrap_or(""))).collect();
    let expected = [
        [ids[2].as_str(), "pair:app", "t/write", "OK"],
        [ids[3].as_str(), "pair:app", "t/admin", "ROLE_MISSING"],
        [trace, "", "t/read", "UNAUTHENTICATED"],
    ];
    assert_eq!(seen, expected);
}

#[tokio::test]
async fn a_signature_is_verified_with_each_secret_of_its_key() {
    let site = Site::start().await;
    let pairs = |secrets: &[&str]| secrets.iter().map(|secret| ("a/b".into(), (*secret).into())).collect();
    site.access.set_pairs(pairs(&["old", "new"]), Vec::new(), None);
    let client = site.client(Version::HTTP_2, None);
    let signed = |token: &str| outcome(client.get("/t/read").header("token", token));
    assert_eq!([signed("a/b old").await, signed("a/b new").await], ["200 pair:a/b 0"; 2]);
    site.access.set_pairs(pairs(&["new"]), Vec::new(), None);
    for token in ["a/b old", "other new", "other no secret"] {
        assert_eq!(signed(token).await, "401 UNAUTHENTICATED: the key pair is not valid [reason request_id]");
    }
    assert_eq!(signed("a/b").await, "401 UNAUTHENTICATED: the token is malformed [request_id]");
    assert_eq!(site.stand.metric("annals_authentication_failures_total{reason=\"invalid\"}"), 4);

    let certified = site.client(Version::HTTP_2, Some(Role::Reader));
    assert_eq!(outcome(certified.get("/t/read").header("token", "a/b")).await, "200 cert:reader 0");
    site.access.allow_anonymous();
    assert_eq!([signed("a/b old").await, signed("a/b new").await], ["200 anonymous 0", "200 pair:a/b 0"]);
}

#[tokio::test]
async fn only_a_grpc_call_is_rejected_with_status_200() {
    let site = Site::start().await;
    for (version, content_type, path, statuses) in [
        (Version::HTTP_2, "application/json", PULL, [401, 415]),
        (Version::HTTP_2, "application/grpc-web", PULL, [401, 415]),
        (Version::HTTP_2, "application/json", "/grpc.health.v1.Health/Check", [401, 415]),
        (Version::HTTP_11, "application/grpc", PULL, [401, 505]),
        (Version::HTTP_11, "application/grpc", "/annals.v1.QueryService/New", [401, 404]),
        (Version::HTTP_11, "application/transit+msgpack", "/", [401, 404]),
        (Version::HTTP_2, "application/json", "/health/x", [401, 404]),
        (Version::HTTP_2, "application/grpc+proto", "/t/read", [200, 200]),
    ] {
        let client = site.client(version, None);
        let request = || client.request(Method::POST, path).header("content-type", content_type);
        let requests = [(request(), "16"), (request().bearer_auth(PAIR), "12")];
        for ((request, grpc_status), status) in requests.into_iter().zip(statuses) {
            let response = request.send().await.unwrap();
            let seen = response.headers().get("grpc-status").map(|value| value.to_str().unwrap());
            let expected = (status, (status == 200).then_some(grpc_status));
            assert_eq!((response.status().as_u16(), seen), expected, "{version:?} {content_type} {path}");
        }
    }
}

#[tokio::test]
async fn every_listed_route_that_is_not_open_needs_a_credential() {
    let site = Site::start().await;
    let client = site.client(Version::HTTP_2, None);
    for route in ROUTES.iter().filter(|route| route.access != Access::Open) {
        let request = client.request(Method::POST, route.path);
        match route.protocol {
            Protocol::Http => assert_eq!(request.send().await.unwrap().status(), 401),
            Protocol::Grpc => {
                let response = request.header("content-type", "application/grpc").send().await.unwrap();
                assert_eq!(response.headers()["grpc-status"], "16", "{}", route.path);
            }
        }
    }
}

#[tokio::test]
async fn the_web_listener_has_health_checks_but_neither_metrics_nor_grpc() {
    let site = Site::start().await;
    let mut client = site.client(Version::HTTP_11, None);
    assert_eq!(client.send("/metrics").await.status(), 200);
    client.url = format!("http://{}", site.web);
    for (path, status) in [("/readyz", 200), ("/t/read", 200), ("/metrics", 404), (PULL, 404)] {
        assert_eq!(client.send(path).await.status(), status, "{path}");
    }
}
