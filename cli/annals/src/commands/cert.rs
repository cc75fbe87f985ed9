//! `annals cert`: creates a CA and issues certificates.

use std::process::ExitCode;
use std::time::Duration;

use annals_edn::counted;
use annals_edn::{Code, Error};
use annals_transport::auth::identity::Role;
use annals_transport::{Authority, Identity, TlsFiles};

use crate::args::{CertCommand, CertDirectory, CertValidity, ClientRole};
use crate::commands::Outcome;
use crate::output::{line, note};

pub fn run(command: CertCommand) -> Outcome {
    match command {
        CertCommand::Ca { cluster, directory: CertDirectory { dir } } => {
            let authority = Authority::create(&dir, &cluster)?;
            line(authority.certificate().display())?;
        }
        CertCommand::Node { name, host, validity, directory } => {
            let authority = Authority::open(&directory.dir)?.lasting(duration_of(&validity));
            let (identity, stem) = (Identity::node(authority.cluster(), &name)?, format!("node-{name}"));
            let mut hosts = authority.hosts_of(&identity, &directory.dir, &stem);
            hosts.extend(host);
            announce(&authority.issue(&identity, &hosts, &directory.dir, &stem)?, &validity)?;
        }
        CertCommand::Client { name, role, database, validity, directory } => {
            let authority = Authority::open(&directory.dir)?.lasting(duration_of(&validity));
            let identity = Identity::client(authority.cluster(), &name, role_of(role).as_slice())?;
            let covers_all = database.iter().any(|name| name == "*");
            if covers_all && matches!(role, ClientRole::Admin) {
                let message = "a certificate cannot make an admin of all databases without making it one of the cluster";
                let hint = "omit --database for an admin of the cluster, or use --role none and a grant with --database '*'";
                return Err(Error::new(Code::InvalidArgument, message).hint(hint).into());
            }
            let identity = if covers_all { identity } else { identity.limited_to(&database)? };
            announce(
                &authority.issue(&identity, &[], &directory.dir, &format!("client-{name}"))?,
                &validity,
            )?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn duration_of(validity: &CertValidity) -> Duration {
    Duration::from_secs(u64::from(validity.days) * 86_400)
}

fn role_of(role: ClientRole) -> Option<Role> {
    match role {
        ClientRole::Reader => Some(Role::Reader),
        ClientRole::Writer => Some(Role::Writer),
        ClientRole::Admin => Some(Role::Admin),
        ClientRole::None => None,
    }
}

fn announce(files: &TlsFiles, validity: &CertValidity) -> std::io::Result<()> {
    note(format_args!("valid for {}", counted(validity.days, "day")));
    line(format_args!("{}\n{}", files.cert.display(), files.key.display()))
}
