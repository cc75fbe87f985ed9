//! The cluster version that a process supports, which its channels state in the `user-agent` header.

/// The latest cluster version that this build supports.
pub const CLUSTER_VERSION: u32 = 6;

const PRODUCT: &str = "annals-cluster/";

/// The latest cluster version that the sender of a request supports. It is 1 if the header states none.
#[must_use]
pub fn supported_version(user_agent: Option<&[u8]>) -> u32 {
    let mut products = user_agent.unwrap_or_default().split(|byte| *byte == b' ');
    let version = products.find_map(|product| product.strip_prefix(PRODUCT.as_bytes()));
    version.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok()).unwrap_or(1)
}

/// The `user-agent` of this build.
pub fn user_agent() -> String {
    format!("{PRODUCT}{CLUSTER_VERSION}")
}
