//! CORS, cross-site requests and DNS rebinding.

use annals_server::Limits;
use annals_server::front_end::{FrontEnds, HttpOptions};
use annals_transport::Role;
use http::{Method, Version};

use super::{PAIR, Site, VERSIONS};

const LISTED: &str = "https://app.example";
const FOREIGN: &str = "https://other.example";

fn options(origins: &[&str], patterns: &[&str]) -> HttpOptions {
    let owned = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
    HttpOptions { cors_origins: owned(origins), cors_origin_patterns: owned(patterns), ..Default::default() }
}

async fn start(options: HttpOptions) -> Site {
    Site::with(Limits::clients(), &options, |server| server).await
}

/// The status of a request from `origin`, and the origin that may read its response.
async fn from(origin: &str, request: reqwest::RequestBuilder) -> (u16, Option<String>) {
    let response = request.header("origin", origin).send().await.unwrap();
    let vary: Vec<_> = response.headers().get_all("vary").iter().collect();
    assert_eq!(vary, ["Authorization, Accept, Origin, Token, Content-Type"]);
    assert!(!response.headers().contains_key("access-control-allow-credentials"));
    let allowed = response.headers().get("access-control-allow-origin");
    (response.status().as_u16(), allowed.map(|origin| origin.to_str().unwrap().to_owned()))
}

#[tokio::test]
async fn only_whole_matches_may_read_responses_and_errors() {
    let site = start(options(&["HTTPS://App.example:443/"], &[r"http://a|https://\w+\.test"])).await;
    let client = site.client(Version::HTTP_2, None);
    for (origin, is_allowed) in [
        (LISTED, true),
        ("https://shop.test", true),
        ("https://app.example.other.example", false),
        ("https://shop.test.other.example", false),
        ("http://app.example", false),
        ("null", false),
    ] {
        let allowed = is_allowed.then(|| origin.to_owned());
        let preflight =
            client.request(Method::OPTIONS, "/t/write").header("access-control-request-method", "POST");
        assert_eq!(from(origin, preflight).await, (if is_allowed { 204 } else { 403 }, allowed.clone()));
        assert_eq!(from(origin, client.get("/t/read")).await, (401, allowed.clone()));
        assert_eq!(from(origin, client.get("/t/read").bearer_auth(PAIR)).await, (200, allowed));
    }
}

#[tokio::test]
async fn a_foreign_page_cannot_use_a_certificate_or_anonymous_access() {
    for (origins, expected) in [
        (&[][..], [[200, 403, 403], [200, 403, 403]]),
        (&[LISTED][..], [[200, 200, 403], [200, 200, 403]]),
        (&[LISTED, "*"][..], [[200, 200, 403], [200, 200, 200]]),
    ] {
        let site = start(options(origins, &[])).await;
        site.access.allow_anonymous();
        for version in VERSIONS {
            for (role, statuses) in [Some(Role::Writer), None].into_iter().zip(expected) {
                let client = site.client(version, role);
                for (origin, status) in [client.url.as_str(), LISTED, FOREIGN].into_iter().zip(statuses) {
                    let (seen, _) = from(origin, client.request(Method::POST, "/t/write")).await;
                    assert_eq!(seen, status, "{role:?} from {origin} with {origins:?}");
                }
            }
        }
    }
}

#[tokio::test]
async fn a_server_for_loopback_rejects_other_host_headers_except_in_health_checks() {
    let site = start(HttpOptions { loopback_hosts_only: true, ..Default::default() }).await;
    let client = site.client(Version::HTTP_11, None);
    let status =
        async |path: &str, host: &str| client.get(path).header("host", host).send().await.unwrap().status();
    for host in ["localhost", "LOCALHOST.:80", "db.localhost:1", "127.0.0.2:7080", "[::1]:7080"] {
        assert_eq!(status("/t/open", host).await, 200, "{host}");
    }
    for host in ["other.example", "localhost.other.example", "127.0.0.1.other.example", "mylocalhost", "[::]"]
    {
        assert_eq!(status("/t/open", host).await, 403, "{host}");
        assert_eq!(status("/readyz", host).await, 200, "{host}");
    }
}

#[test]
fn invalid_origins_and_patterns_name_their_key() {
    let origins = ["app.example", "https://app.example/path", "https://*.example", "null", ""];
    let origins = origins.map(|origin| (options(&[origin], &[]), "http.cors_origins"));
    let patterns = ["(", "a)|(.*"].map(|pattern| (options(&[], &[pattern]), "http.cors_origin_patterns"));
    for (options, key) in origins.into_iter().chain(patterns) {
        let error = FrontEnds::new(Vec::new(), &options).err().unwrap();
        assert_eq!(error.details()[0].1, key, "{options:?}");
    }
}
