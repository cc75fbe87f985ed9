//! The permission of an open call to continue.
//!
//! A call runs with the rights that it started with, so it must end when they change. The middleware checks its permit
//! whenever it polls the call, and every [`CHECK_INTERVAL`] while the call waits. Nothing is registered anywhere, and a
//! check under unchanged rules is a comparison, plus reading the clock for a client.

use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_transport::auth::identity::Role;
use annals_transport::auth::unknown_outcome;
use annals_transport::context::note_caller;

use super::caller::Caller;
use super::control::{AccessControl, REASON, rejected};
use super::principal::Principal;
use super::routes::{Protocol, Route, UPDATE_ACCESS_PATH, WhileStale};

/// How often the permit of a waiting call is checked.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a change of the rules outlives its permit, so that a caller that changes its own rights gets the response.
const UPDATE_GRACE: Duration = Duration::from_millis(400);

/// What one call depends on.
#[derive(Clone)]
pub(crate) struct Permit {
    caller: Caller,
    /// The node that forwarded the call.
    forwarder: Option<Arc<Principal>>,
    /// The latest cluster version that the sender supports, if it is a node.
    node_version: Option<u32>,
    can_change: bool,
    while_stale: WhileStale,
    has_grace: bool,
    /// When a check first failed.
    lapsed: Option<Instant>,
}

impl Permit {
    /// Authorizes a call of `sender`, or of the caller that it has `forwarded`. `version` gives the cluster version
    /// that the sender supports.
    pub(crate) fn new(
        access: &AccessControl,
        route: &Route,
        sender: Arc<Principal>,
        forwarded: Option<Arc<Principal>>,
        version: impl FnOnce() -> u32,
    ) -> Result<Self, Error> {
        // Metrics can be scraped with a node's certificate, by a program that states no version.
        let node_version = (sender.has(Role::Node) && route.protocol == Protocol::Grpc).then(version);
        check_version(access, node_version)?;
        let (principal, forwarder) = match forwarded {
            Some(principal) => (principal, Some(sender)),
            None => (sender, None),
        };
        let while_stale = route.while_stale();
        access.check_confirmed(&principal, while_stale)?;
        let mut caller = Caller::authorize(principal, route)?;
        caller.access = Some(access.clone());
        Ok(Self {
            caller,
            forwarder,
            node_version,
            can_change: route.can_change(),
            while_stale,
            has_grace: route.path == UPDATE_ACCESS_PATH,
            lapsed: None,
        })
    }

    /// Authorizes the same principal for `route`, in place of the route of this permit.
    pub(crate) fn rerouted(&self, route: &Route) -> Result<Self, Error> {
        let caller = self.caller.on_route(route)?;
        Ok(Self { caller, can_change: route.can_change(), while_stale: route.while_stale(), ..self.clone() })
    }

    /// Authorizes the same principal for a further call, which is the current request.
    pub(crate) fn for_call(&self, route: &Route) -> Result<Self, Error> {
        note_caller(&self.caller.principal);
        let mut caller = Caller::authorize(self.caller.principal.clone(), route)?;
        caller.access.clone_from(&self.caller.access);
        let (forwarder, can_change) = (self.forwarder.clone(), route.can_change());
        Ok(Self { caller, forwarder, can_change, ..*self })
    }

    /// Continues with another credential, which must prove the same principal with the same rights.
    pub(crate) fn extend(&mut self, principal: Arc<Principal>) -> Result<(), Error> {
        if principal.id() != self.caller.principal.id() {
            return Err(rejected("invalid", "the new credential belongs to another principal")
                .hint("open a new connection for that principal"));
        }
        if !principal.has_rights_of(&self.caller.principal) {
            return Err(rights_changed());
        }
        self.caller = self.caller.replaced_by(principal)?;
        Ok(())
    }

    pub(crate) fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Fails with the error that the call must end with: [`Code::UnknownOutcome`] if it may have changed something.
    pub(crate) fn check(&mut self) -> Result<(), Error> {
        let Err(error) = self.renew() else { return Ok(()) };
        if self.has_grace && self.lapsed.get_or_insert_with(Instant::now).elapsed() < UPDATE_GRACE {
            return Ok(());
        }
        Err(if self.can_change { unknown_outcome(&error) } else { error })
    }

    fn renew(&mut self) -> Result<(), Error> {
        let Some(access) = &self.caller.access else { return Ok(()) };
        check_version(access, self.node_version)?;
        access.check_confirmed(&self.caller.principal, self.while_stale)?;
        if let Some(forwarder) = &mut self.forwarder
            && let Some(renewed) = access.renew(forwarder)?
        {
            *forwarder = renewed;
        }
        let Some(renewed) = access.renew(&self.caller.principal)? else { return Ok(()) };
        let renewed = self.caller.replaced_by(renewed)?;
        if renewed.principal != self.caller.principal {
            return Err(rights_changed());
        }
        self.caller = renewed;
        Ok(())
    }
}

fn check_version(access: &AccessControl, node_version: Option<u32>) -> Result<(), Error> {
    let Some(supported) = node_version else { return Ok(()) };
    let required = access.cluster_version();
    if supported >= required {
        return Ok(());
    }
    let message =
        format!("the cluster has version {required}, but the calling node supports only {supported}");
    Err(Error::new(Code::ClusterVersion, message)
        .hint("upgrade that node; a rollback is not possible after `annals cluster finalize`")
        .with(REASON, "cluster_version"))
}

/// An error after which clients retry, with their new rights.
fn rights_changed() -> Error {
    Error::new(Code::AccessStale, "the caller's rights changed during the call").hint("retry the request")
}
