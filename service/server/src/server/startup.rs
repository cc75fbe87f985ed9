//! Serves health checks while a process starts, which can take minutes: it replays its log, or waits for its store.
//!
//! A provisional server accepts connections on the sockets of the real one, rejects calls with `NOT_READY`, and closes
//! its connections when the startup ends.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use annals_edn::{Code, Error};
use tonic::service::Routes;

use super::health::conditions::{Condition, Conditions};
use super::plain::Plain;
use super::port::Port;
use super::{Handle, Server, internal};

/// During a shorter startup, connections wait for the real server.
const DELAY: Duration = Duration::from_millis(500);
/// The pause between two attempts to open a store. An attempt has its own retries.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Serves the health checks of a server that is starting, until dropped.
pub struct Startup {
    stage: Arc<Mutex<Stage>>,
    conditions: Conditions,
}

enum Stage {
    Waiting(Server),
    Serving(Handle),
    Ended,
}

impl Startup {
    /// Begins the startup of `server`, whose sockets are bound.
    ///
    /// # Errors
    /// [`Code::Internal`] if the process has no file descriptors left.
    pub fn begin(server: &Server) -> Result<Self, Error> {
        let stage = Arc::new(Mutex::new(Stage::Waiting(provisional(server).map_err(internal)?)));
        let later = Arc::clone(&stage);
        tokio::spawn(async move {
            tokio::time::sleep(DELAY).await;
            let mut stage = later.lock().unwrap_or_else(PoisonError::into_inner);
            let Stage::Waiting(server) = std::mem::replace(&mut *stage, Stage::Ended) else { return };
            match server.serve(Routes::default()) {
                Ok(handle) => *stage = Stage::Serving(handle),
                Err(error) => tracing::warn!(%error, "cannot serve health checks during startup"),
            }
        });
        Ok(Self { stage, conditions: Conditions::of(server.readiness()) })
    }

    /// Runs `open` on a blocking thread, and repeats it for as long as its error `is_outage`. A restart would not help.
    ///
    /// # Errors
    /// Any other error of `open`.
    pub async fn open_store<T: Send + 'static>(
        &self,
        open: impl Fn() -> Result<T, Error> + Clone + Send + 'static,
        is_outage: impl Fn(&Error) -> bool,
    ) -> Result<T, Error> {
        loop {
            let opened = tokio::task::spawn_blocking(open.clone()).await;
            match opened.unwrap_or_else(|panic| Err(Error::new(Code::Internal, panic.to_string()))) {
                Err(error) if is_outage(&error) => {
                    let message = format!("waiting for the store: {}", error.message());
                    self.conditions.set("store", Some(Condition::Unready(message)));
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                opened => return opened.inspect(|_| self.conditions.set("store", None)),
            }
        }
    }
}

impl Drop for Startup {
    fn drop(&mut self) {
        let mut stage = self.stage.lock().unwrap_or_else(PoisonError::into_inner);
        if let Stage::Serving(handle) = std::mem::replace(&mut *stage, Stage::Ended) {
            handle.tasks.stop();
            handle.stop.cancel();
        }
    }
}

fn provisional(server: &Server) -> io::Result<Server> {
    let share = |(port, listener): &(Port, std::net::TcpListener)| Ok((port.clone(), listener.try_clone()?));
    let listeners = server.listeners.iter().map(share).collect::<io::Result<_>>()?;
    Ok(Server {
        readiness: server.readiness(),
        plain: server.plain.as_ref().map(Plain::try_clone).transpose()?,
        is_provisional: true,
        ..Server::on(listeners, server.local_addr, server.identity.clone(), server.limits.clone())
    })
}
