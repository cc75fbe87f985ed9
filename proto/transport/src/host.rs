//! The name of the host.

/// The name of this host or container, if it is a valid host name.
#[must_use]
pub fn machine_name() -> Option<String> {
    let system = rustix::system::uname();
    let name = system.nodename().to_str().ok()?;
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    (!name.is_empty() && name.bytes().all(legal)).then(|| name.to_owned())
}
