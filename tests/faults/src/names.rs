//! A name server on the loopback interface of each host, so that lookups fail independently of the network.
//!
//! It knows the IPv4 address of `mN` for every N. Its threads end with the process.

use std::fs::{self, File};
use std::net::UdpSocket;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, anyhow};
use rustix::thread::move_into_link_name_space;

use crate::network::{self, CLIENTS, Machine};

const ADDRESS: &str = "127.0.0.53";
const HEADER_BYTES: usize = 12;
/// The type and class of a question for an IPv4 address.
const IPV4: [u8; 4] = [0, 1, 0, 1];
const NO_SUCH_NAME: u8 = 3;

/// How the name servers respond.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Lookups {
    /// At once.
    Normal,
    /// No name exists.
    NotFound,
    /// After this time, except to clients.
    Slow(Duration),
    /// Never, except to clients.
    Dropped,
}

/// The name servers of all hosts.
pub struct NameServers(Arc<Mutex<Lookups>>);

impl NameServers {
    /// Configures the resolver in this mount namespace, with files in `folder`.
    pub(crate) fn new(folder: &Path) -> Result<NameServers> {
        let resolver = format!("nameserver {ADDRESS}\nsearch .\n");
        let files = [
            ("resolv.conf", &*resolver),
            ("nsswitch.conf", "hosts: files dns\n"),
            ("hosts", "127.0.0.1 localhost\n"),
        ];
        for (name, text) in files {
            fs::write(folder.join(name), text)?;
            network::run(
                Command::new("mount").arg("--bind").args([folder.join(name), Path::new("/etc").join(name)]),
            )?;
        }
        Ok(NameServers(Arc::new(Mutex::new(Lookups::Normal))))
    }

    /// Starts the name server of a host.
    pub(crate) fn start(&self, machine: Machine) -> Result<()> {
        // A socket belongs to the network namespace of the thread that creates it.
        let bind = move || {
            if machine != CLIENTS {
                move_into_link_name_space(File::open(format!("/run/netns/m{machine}"))?.as_fd(), None)?;
            }
            UdpSocket::bind((ADDRESS, 53))
        };
        let socket =
            std::thread::spawn(bind).join().map_err(|_| anyhow!("cannot bind the name server"))??;
        let lookups = Arc::clone(&self.0);
        std::thread::spawn(move || serve(&Arc::new(socket), machine, &lookups));
        Ok(())
    }

    /// Changes the responses to later queries.
    pub fn set(&self, lookups: Lookups) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = lookups;
    }
}

fn serve(socket: &Arc<UdpSocket>, machine: Machine, lookups: &Mutex<Lookups>) {
    let mut query = [0; 512];
    while let Ok((bytes, sender)) = socket.recv_from(&mut query) {
        let lookups = *lookups.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(response) = response(&query[..bytes], lookups != Lookups::NotFound) else { continue };
        let socket = Arc::clone(socket);
        // The sender may be gone.
        let respond = move || drop(socket.send_to(&response, sender));
        match lookups {
            Lookups::Dropped if machine != CLIENTS => {}
            Lookups::Slow(delay) if machine != CLIENTS => {
                std::thread::spawn(move || {
                    std::thread::sleep(delay);
                    respond();
                });
            }
            _ => respond(),
        }
    }
}

/// The response to a query with one question (RFC 1035), or `None` if it is malformed.
fn response(query: &[u8], names_exist: bool) -> Option<Vec<u8>> {
    let question = query.get(HEADER_BYTES..)?;
    let name_bytes = question.iter().position(|byte| *byte == 0)?;
    let question = question.get(..name_bytes + 1 + IPV4.len())?;
    let label = question[..name_bytes].get(1..).and_then(|label| std::str::from_utf8(label).ok());
    let machine =
        label.and_then(|label| label.strip_prefix('m')?.parse::<Machine>().ok()).filter(|_| names_exist);
    let address = machine.filter(|_| question.ends_with(&IPV4)).map(network::address);

    let code = if machine.is_some() { 0 } else { NO_SUCH_NAME };
    let header = [query[0], query[1], 0x85, 0x80 | code, 0, 1, 0, u8::from(address.is_some()), 0, 0, 0, 0];
    let mut response = [&header[..], question].concat();
    if let Some(address) = address {
        // A pointer to the question's name, the type and class, no time to live, and four bytes of data.
        response.extend(
            [&[0xc0, HEADER_BYTES as u8][..], &IPV4, &[0, 0, 0, 0, 0, 4], &address.octets()].concat(),
        );
    }
    Some(response)
}
