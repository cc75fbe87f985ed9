//! The identities in certificates, and the roles that they grant.
//!
//! An identity is a URI in the certificate's subject alternative names:
//!
//! ```text
//! annals://CLUSTER/node/ID                          a transactor or a peer server
//! annals://CLUSTER/client/NAME?roles=ROLE,ROLE      a client; roles: reader, writer, admin
//! annals://CLUSTER/client/NAME?roles=ROLE&databases=DATABASE,DATABASE      a client restricted to these databases
//! annals://CLUSTER/ca                               the certificate authority itself
//! ```
//!
//! For CAs that cannot issue URIs, an identity can also be a DNS name:
//! `NAME.ROLE.CLUSTER.annals.internal`. For a node, ROLE is `node` and NAME is its id. A certificate can contain
//! several identities, and has the permissions of all of them.
//!
//! The common name is ignored. An identity of another cluster grants no role. `admin` includes `writer`,
//! `writer` includes `reader`; `node` includes them all, because peer servers forward their clients' requests.

use std::fmt;

use annals_edn::{Code, Error};
use annals_wire::v1;
use bytes::Bytes;

/// The suffix of DNS names that are identities.
const HOST_SUFFIX: &str = ".annals.internal";

/// What a caller may do. Each role includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Queries, pulls, indexes, the log, the catalog.
    Reader,
    /// Transactions.
    Writer,
    /// Creating and deleting databases, and managing the cluster.
    Admin,
    /// Raft, feed and segments.
    Node,
}

impl Role {
    /// As written in identities and configuration.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Reader => "reader",
            Role::Writer => "writer",
            Role::Admin => "admin",
            Role::Node => "node",
        }
    }

    /// The role of a grant. `None` if it is unspecified.
    #[must_use]
    pub fn of(role: v1::AccessRole) -> Option<Role> {
        match role {
            v1::AccessRole::Unspecified => None,
            v1::AccessRole::Reader => Some(Role::Reader),
            v1::AccessRole::Writer => Some(Role::Writer),
            v1::AccessRole::Admin => Some(Role::Admin),
        }
    }

    /// A role a client certificate may carry.
    fn parse(text: &str) -> Option<Role> {
        [Role::Reader, Role::Writer, Role::Admin].into_iter().find(|role| role.as_str() == text)
    }
}

/// A node is described as an admin, because no grant can have its role.
impl From<Role> for v1::AccessRole {
    fn from(role: Role) -> Self {
        match role {
            Role::Reader => Self::Reader,
            Role::Writer => Self::Writer,
            Role::Admin | Role::Node => Self::Admin,
        }
    }
}

/// An Annals identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster it belongs to: letters, digits, hyphen.
    pub cluster: String,
    /// The holder of the identity.
    pub subject: Subject,
}

/// The holder of an identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A process of the cluster, by its configured id.
    Node(String),
    /// A client by name, with its roles.
    Client(String, Vec<Role>),
    /// A client with its roles and the databases that they are restricted to.
    LimitedClient(String, Vec<Role>, Vec<String>),
    /// The certificate authority.
    Authority,
}

impl Identity {
    /// The identity of a node.
    ///
    /// # Errors
    /// [`Code::Config`] if a name contains characters other than letters, digits, `-`, `_` and `.`.
    pub fn node(cluster: &str, id: &str) -> Result<Self, Error> {
        check_name("cluster", cluster)?;
        check_name("node", id)?;
        Ok(Self { cluster: cluster.to_owned(), subject: Subject::Node(id.to_owned()) })
    }

    /// The identity of a client.
    ///
    /// # Errors
    /// [`Code::Config`] as for [`Identity::node`], or if [`Role::Node`] is among the roles.
    pub fn client(cluster: &str, name: &str, roles: &[Role]) -> Result<Self, Error> {
        check_name("cluster", cluster)?;
        check_name("client", name)?;
        if roles.contains(&Role::Node) {
            return Err(Error::new(Code::Config, "a client cannot have the role node")
                .hint("issue a node certificate"));
        }
        Ok(Self { cluster: cluster.to_owned(), subject: Subject::Client(name.to_owned(), roles.to_vec()) })
    }

    /// Restricts a client to the databases in `names`. An empty list leaves it unchanged.
    ///
    /// # Errors
    /// [`Code::Config`] if a database name is invalid, or this identity is not a client.
    pub fn limited_to(self, names: &[String]) -> Result<Self, Error> {
        if names.is_empty() {
            return Ok(self);
        }
        names.iter().try_for_each(|name| check_database(name))?;
        let subject = match self.subject {
            Subject::Client(name, roles) | Subject::LimitedClient(name, roles, _) => {
                Subject::LimitedClient(name, roles, names.to_vec())
            }
            _ => {
                return Err(Error::new(
                    Code::Config,
                    "only a client certificate can be restricted to databases",
                ));
            }
        };
        Ok(Self { subject, ..self })
    }

    /// Parses the URI form. Returns `None` for any other string.
    #[must_use]
    pub fn parse(uri: &str) -> Option<Self> {
        let (cluster, path) = uri.strip_prefix("annals://")?.split_once('/')?;
        let identity = match path.split_once('/') {
            None if path == "ca" => Self { cluster: cluster.to_owned(), subject: Subject::Authority },
            Some(("node", id)) => Self::node(cluster, id).ok()?,
            Some(("client", rest)) => Self::parse_client(cluster, rest)?,
            _ => return None,
        };
        check_name("cluster", cluster).ok().map(|()| identity)
    }

    /// Parses `NAME?roles=ROLE,ROLE&databases=DATABASE`. An unknown setting could be a restriction, so it is rejected.
    fn parse_client(cluster: &str, text: &str) -> Option<Self> {
        let (name, settings) = text.split_once('?').unwrap_or((text, "roles="));
        let (mut roles, mut databases) = (None, None);
        for setting in settings.split('&') {
            let (key, list) = setting.split_once('=')?;
            let list = || list.split(',').filter(|item| !item.is_empty());
            let is_again = match key {
                "roles" => roles.replace(list().map(Role::parse).collect::<Option<Vec<Role>>>()?).is_some(),
                "databases" if list().next().is_some() => {
                    databases.replace(list().map(ToOwned::to_owned).collect::<Vec<String>>()).is_some()
                }
                _ => return None,
            };
            if is_again {
                return None;
            }
        }
        let client = Self::client(cluster, name, &roles.unwrap_or_default()).ok()?;
        client.limited_to(&databases.unwrap_or_default()).ok()
    }

    /// Parses the DNS name form. Returns `None` for any other string.
    #[must_use]
    pub fn parse_host(host: &str) -> Option<Self> {
        let (rest, cluster) = host.strip_suffix(HOST_SUFFIX)?.rsplit_once('.')?;
        let (name, role) = rest.rsplit_once('.')?;
        match role {
            "node" => Self::node(cluster, name).ok(),
            role => Self::client(cluster, name, &[Role::parse(role)?]).ok(),
        }
    }

    /// The identities among the names of a certificate.
    pub fn all(uris: &[String], hosts: &[String]) -> impl Iterator<Item = Self> {
        let of_uris = uris.iter().filter_map(|uri| Self::parse(uri));
        of_uris.chain(hosts.iter().filter_map(|host| Self::parse_host(host)))
    }

    /// This identity, listing no other database than `database`. If it does not cover that one, it keeps only its name,
    /// which selects its grants.
    pub fn narrowed_to(&self, database: &str) -> Self {
        let Subject::LimitedClient(name, roles, databases) = &self.subject else { return self.clone() };
        let subject = match databases.iter().any(|listed| listed == database) {
            true => Subject::LimitedClient(name.clone(), roles.clone(), vec![database.to_owned()]),
            false => Subject::Client(name.clone(), Vec::new()),
        };
        Self { cluster: self.cluster.clone(), subject }
    }

    /// Its name, if it is a client.
    pub fn client_name(&self) -> Option<&str> {
        match &self.subject {
            Subject::Client(name, _) | Subject::LimitedClient(name, ..) => Some(name),
            Subject::Node(_) | Subject::Authority => None,
        }
    }

    /// Its id, if it is a node.
    pub fn node_id(&self) -> Option<&str> {
        match &self.subject {
            Subject::Node(id) => Some(id),
            Subject::Client(..) | Subject::LimitedClient(..) | Subject::Authority => None,
        }
    }

    /// The highest role it has.
    pub fn role(&self) -> Option<Role> {
        match &self.subject {
            Subject::Node(_) => Some(Role::Node),
            Subject::Client(_, roles) | Subject::LimitedClient(_, roles, _) => roles.iter().copied().max(),
            Subject::Authority => None,
        }
    }

    /// The databases it is limited to; none if it may use all.
    pub fn databases(&self) -> &[String] {
        match &self.subject {
            Subject::LimitedClient(_, _, databases) => databases,
            Subject::Client(..) | Subject::Node(_) | Subject::Authority => &[],
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "annals://{}/", self.cluster)?;
        match &self.subject {
            Subject::Node(id) => write!(f, "node/{id}"),
            Subject::Client(name, roles) if roles.is_empty() => write!(f, "client/{name}"),
            Subject::Client(name, roles) => write!(f, "client/{name}?roles={}", list(roles)),
            Subject::LimitedClient(name, roles, databases) => {
                write!(f, "client/{name}?roles={}&databases={}", list(roles), databases.join(","))
            }
            Subject::Authority => f.write_str("ca"),
        }
    }
}

/// The URIs of `identities`, separated by spaces.
pub fn encode_identities(identities: &[Identity]) -> Bytes {
    identities.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ").into()
}

fn list(roles: &[Role]) -> String {
    roles.iter().map(|role| role.as_str()).collect::<Vec<_>>().join(",")
}

/// Checks that `name` can be that of a cluster or a client. `what` describes it in the error.
pub fn check_name(what: &str, name: &str) -> Result<(), Error> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    if !name.is_empty() && name.len() <= 128 && name.bytes().all(legal) {
        return Ok(());
    }
    Err(Error::new(Code::Config, format!("invalid {what} name {name:?}"))
        .hint("use up to 128 letters, digits, '-', '_' and '.'")
        .with("name", name))
}

/// Checks that a certificate can list the database `name`.
pub fn check_database(name: &str) -> Result<(), Error> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if !name.is_empty() && name.len() <= 128 && name.bytes().all(legal) {
        return Ok(());
    }
    Err(Error::new(Code::Config, format!("invalid database name {name:?}"))
        .hint("use up to 128 letters, digits and hyphens")
        .with("database", name))
}
