//! Serves Swagger UI from an archive in the binary, so that the page loads nothing from another host.

use std::io::{Cursor, Read};
use std::sync::OnceLock;

use annals_server::front_end::Response;
use axum::body::Body;
use http::HeaderValue;
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use utoipa_swagger_ui_vendored::SWAGGER_UI_VENDORED;
use zip::ZipArchive;

/// Users paste credentials into the page, so it can talk only to its own origin, and cannot be framed.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";
const START: &str = include_str!("swagger_ui/start.js");

/// A file of the archive, which is decompressed when it is first requested.
struct Asset {
    /// The path below the archive's top directory. Its last segment is the asset's name.
    path: &'static str,
    content_type: &'static str,
    bytes: OnceLock<Option<Vec<u8>>>,
}

static ASSETS: [Asset; 4] = [
    Asset::new("dist/swagger-ui-bundle.js", SCRIPT),
    Asset::new("dist/swagger-ui.css", "text/css; charset=utf-8"),
    Asset::new("LICENSE", TEXT),
    Asset::new("NOTICE", TEXT),
];

/// The page that shows the document at `document_url`. It loads each [`asset`] from the directory `assets_url`.
pub fn page(title: &str, document_url: &str, assets_url: &str) -> Response {
    let [title, document, assets] = [title, document_url, assets_url.trim_end_matches('/')].map(escaped);
    let html = format!(
        r#"<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title}</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="{assets}/swagger-ui.css">
</head>
<body>
<div id="swagger-ui" data-document="{document}"></div>
<noscript>This page needs JavaScript. It shows <a href="{document}">this document</a>.</noscript>
<footer class="swagger-ui"><p class="wrapper">Swagger UI:
<a href="{assets}/NOTICE">notice</a>, <a href="{assets}/LICENSE">license</a></p></footer>
<script src="{assets}/swagger-ui-bundle.js"></script>
<script src="{assets}/start.js"></script>
</body>
</html>
"#
    );
    response("text/html; charset=utf-8", "no-cache", html.into())
}

/// The file of the page that has this name.
pub fn asset(name: &str) -> Option<Response> {
    let (content_type, bytes) = if name == "start.js" {
        (SCRIPT, START.as_bytes())
    } else {
        let asset = ASSETS.iter().find(|asset| asset.path.rsplit('/').next() == Some(name))?;
        (asset.content_type, asset.bytes.get_or_init(|| extract(asset.path)).as_deref()?)
    };
    Some(response(content_type, "max-age=3600", bytes.into()))
}

impl Asset {
    const fn new(path: &'static str, content_type: &'static str) -> Asset {
        Asset { path, content_type, bytes: OnceLock::new() }
    }
}

fn extract(path: &str) -> Option<Vec<u8>> {
    let mut archive = ZipArchive::new(Cursor::new(SWAGGER_UI_VENDORED)).ok()?;
    // The name of the top directory contains the version.
    let is_wanted = |name: &str| name.split_once('/').is_some_and(|(_, rest)| rest == path);
    let name = archive.file_names().flatten().find(|name| is_wanted(name))?.into_owned();
    let mut bytes = Vec::new();
    archive.by_name(&name).ok()?.read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

fn response(content_type: &'static str, cache_control: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    let headers =
        [(CONTENT_TYPE, content_type), (CACHE_CONTROL, cache_control), (CONTENT_SECURITY_POLICY, POLICY)];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;")
}
