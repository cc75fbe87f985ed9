//! Installs the access rules that the feed delivers, and confirms them with its heartbeats.
//!
//! Rules that are not newer than the installed ones come from a lagging member, or from another cluster. They are held
//! back until their sender is confirmed by a majority. A lagging member has sent newer rules by then, so rules that are
//! still held back belong to another cluster, and replace the installed ones.

use std::time::Instant;

use annals_db::Upgrade;
use annals_edn::{Code, Error};
use annals_server::auth::AccessControl;
use annals_wire::v1;
use annals_wire::v1::subscribe_response::Message;

use crate::Result;

/// The receiving side of the rules, across subscriptions.
pub(super) struct RuleReceiver {
    control: AccessControl,
    upgrade: Upgrade,
    /// The installed rules, as they were received.
    installed: Option<v1::AccessRules>,
    /// The lowest revision that `control` accepts as new.
    next_revision: u64,
    held_back: Option<v1::AccessRules>,
    /// The current subscription has delivered rules.
    received: bool,
}

impl RuleReceiver {
    pub(super) fn new(control: AccessControl, upgrade: Upgrade) -> Self {
        Self { control, upgrade, installed: None, next_revision: 0, held_back: None, received: false }
    }

    /// Starts a new subscription.
    pub(super) fn begin(&mut self) {
        (self.held_back, self.received) = (None, false);
    }

    /// Processes one message. `confirmed` is the time up to which its sender is known to have all commits.
    ///
    /// # Errors
    /// `CLUSTER_VERSION` if the subscription does not start with the rules. Without them, this peer would serve
    /// revoked clients.
    pub(super) fn take(&mut self, message: &Message, confirmed: Option<Instant>) -> Result<()> {
        match message {
            Message::Access(rules) => self.receive(rules),
            _ if !self.received => {
                let message = "the transactor has sent no access rules";
                return Err(Error::new(Code::ClusterVersion, message).hint("upgrade the transactor"));
            }
            _ => {}
        }
        if let Some(at) = confirmed {
            if let Some(rules) = self.held_back.take() {
                tracing::warn!(
                    "the transactors belong to another cluster than before; using its access rules"
                );
                self.install(rules);
            }
            self.control.confirm(at);
        }
        Ok(())
    }

    fn receive(&mut self, rules: &v1::AccessRules) {
        (self.held_back, self.received) = (None, true);
        match &self.installed {
            Some(installed) if installed == rules => {}
            Some(installed) if installed.revision >= rules.revision => self.held_back = Some(rules.clone()),
            _ => self.install(rules.clone()),
        }
    }

    fn install(&mut self, mut rules: v1::AccessRules) {
        let revision = rules.revision;
        // The revisions of another cluster may be lower.
        rules.revision = revision.max(self.next_revision);
        self.upgrade.set_cluster_version(rules.cluster_version);
        self.control.install(&rules);
        self.next_revision = rules.revision + 1;
        self.installed = Some(v1::AccessRules { revision, ..rules });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rules that are recognized by their secret.
    fn rules(revision: u64, secret: u8) -> Message {
        let token_secret = vec![secret; 32].into();
        Message::Access(v1::AccessRules { revision, cluster_version: 2, token_secret, ..Default::default() })
    }

    /// Runs a subscription that ends with a heartbeat, and returns the installed secret.
    fn subscribe(
        receiver: &mut RuleReceiver,
        messages: &[Message],
        is_confirmed: bool,
    ) -> Result<Option<u8>> {
        receiver.begin();
        messages.iter().try_for_each(|message| receiver.take(message, None))?;
        receiver.take(&Message::Heartbeat(v1::FeedHeartbeat::default()), is_confirmed.then(Instant::now))?;
        Ok(receiver.control.token_secret().map(|secret| secret[0]))
    }

    #[test]
    fn older_rules_are_installed_only_if_a_majority_confirms_them() {
        let receiver = &mut RuleReceiver::new(AccessControl::default(), Upgrade::default());
        assert_eq!(subscribe(receiver, &[rules(50, 1)], false).unwrap(), Some(1));
        assert_eq!(subscribe(receiver, &[rules(40, 2)], false).unwrap(), Some(1), "a lagging member");
        assert_eq!(subscribe(receiver, &[rules(40, 2), rules(50, 1)], true).unwrap(), Some(1));
        assert_eq!(subscribe(receiver, &[rules(2, 3)], true).unwrap(), Some(3), "another cluster");
        assert_eq!(subscribe(receiver, &[rules(2, 4)], true).unwrap(), Some(4), "and a third");
        assert_eq!(subscribe(receiver, &[rules(2, 4), rules(3, 5)], false).unwrap(), Some(5));
    }

    #[test]
    fn a_transactor_without_rules_is_not_followed() {
        let receiver = &mut RuleReceiver::new(AccessControl::default(), Upgrade::default());
        assert_eq!(subscribe(receiver, &[rules(9, 1)], true).unwrap(), Some(1));
        assert_eq!(subscribe(receiver, &[], true).unwrap_err().code(), Code::ClusterVersion);
        assert_eq!(receiver.control.cluster_version(), 2);
    }
}
