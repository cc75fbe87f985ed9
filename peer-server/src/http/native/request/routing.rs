//! Finds the operation of a method and a path.

use annals_edn::Error;
use annals_edn::suggest::nearest;
use annals_server::front_end::{Head, method_not_allowed, with_status};
use http::{Method, StatusCode};
use percent_encoding::percent_decode_str;

use super::{excerpt, invalid, is_get};
use crate::Result;
use crate::http::native::operations::{self, Operation, PAGE_PATH};

/// An operation, and the decoded variables of its path. A variable that the path does not have is empty.
pub struct Target {
    pub operation: &'static Operation,
    pub database: String,
    /// The id of a transaction or a query, or a file name.
    pub item: String,
}

impl Target {
    pub fn of(head: &Head) -> Result<Target> {
        let operation = operation(head)?;
        let mut target = Target { operation, database: String::new(), item: String::new() };
        for (pattern, segment) in operation.path.split('/').zip(path_of(head).split('/')) {
            let variable = match pattern {
                "{database}" => &mut target.database,
                _ if is_variable(pattern) => &mut target.item,
                _ => continue,
            };
            *variable = percent_decode_str(segment).decode_utf8_lossy().into_owned();
        }
        Ok(target)
    }
}

/// The operation of a request, or an error with status 404 or 405.
pub fn operation(head: &Head) -> Result<&'static Operation> {
    let path = path_of(head);
    let method = if is_get(head) { Method::GET } else { head.method.clone() };
    let at_path = || operations::OPERATIONS.iter().filter(|operation| matches(operation.path, path));
    if let Some(operation) = at_path().find(|operation| operation.methods.contains(&method)) {
        return Ok(operation);
    }
    let name = |method: &'static Method| if *method == Method::GET { "GET, HEAD" } else { method.as_str() };
    let allowed: Vec<&str> = at_path().flat_map(|operation| operation.methods).map(name).collect();
    Err(if allowed.is_empty() { not_found(path) } else { method_not_allowed(&allowed.join(", ")) })
}

/// The error for a path that has no operation.
pub fn not_found(path: &str) -> Error {
    let hint = match similar(path) {
        Some(similar) => format!("did you mean {similar}? {PAGE_PATH} lists the operations"),
        None => format!("{PAGE_PATH} lists the operations"),
    };
    let error = invalid(format!("no operation has the path {}", excerpt(path)));
    with_status(error.hint(hint), StatusCode::NOT_FOUND)
}

/// The path of the operation whose last segment is closest to that of `path`.
fn similar(path: &str) -> Option<&'static str> {
    let paths = || operations::OPERATIONS.iter().map(|operation| operation.path);
    let found = nearest(last_segment(path), paths().map(last_segment).filter(|name| !is_variable(name)))?;
    paths().find(|known| last_segment(known) == found)
}

fn last_segment(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// The path without a trailing slash. The root is an alias of `/v1`.
fn path_of(head: &Head) -> &str {
    match head.uri.path() {
        "/" => "/v1",
        path => path.strip_suffix('/').unwrap_or(path),
    }
}

fn matches(template: &str, path: &str) -> bool {
    let mut segments = path.split('/');
    let mut is_next = |pattern: &str| match segments.next() {
        Some(segment) if is_variable(pattern) => !segment.is_empty(),
        segment => segment == Some(pattern),
    };
    template.split('/').all(&mut is_next) && segments.next().is_none()
}

fn is_variable(pattern: &str) -> bool {
    pattern.starts_with('{')
}
