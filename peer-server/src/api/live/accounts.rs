//! The limits on the number and the memory of subscriptions, per process and per principal.
//!
//! The process counts a shared view once. Each principal that subscribes to it is charged for all of it, once.

use std::collections::HashMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use annals_edn::{Code, Error};
use annals_live::ViewKey;
use annals_server::telemetry::metrics::Counter;

use crate::Result;
use crate::config::Quota;

/// The settings that limit subscriptions.
const SETTINGS: [&str; 6] = [
    "live.subscriptions",
    "live.memory",
    "live.rows",
    "live.reads",
    "quotas.subscriptions",
    "quotas.subscription_memory",
];

/// The usage of all principals.
pub(super) struct Accounts {
    max_subscriptions: usize,
    max_bytes: usize,
    /// The memory of all views, which the hubs maintain.
    used_bytes: Arc<AtomicUsize>,
    usage: Mutex<Usage>,
    rejected: [Counter; SETTINGS.len()],
}

#[derive(Default)]
struct Usage {
    subscriptions: usize,
    principals: HashMap<Arc<str>, Account>,
    /// The number of principals that subscribe to each view.
    payers: HashMap<ViewKey, u32>,
}

#[derive(Default)]
struct Account {
    subscriptions: usize,
    bytes: usize,
    views: HashMap<ViewKey, Charge>,
}

#[derive(Default)]
struct Charge {
    subscriptions: usize,
    bytes: usize,
    /// Whether an evaluation of the view was cancelled while it ran as a job of this principal.
    is_cancelled: bool,
}

/// A principal and its quota.
#[derive(Clone)]
pub(super) struct Payer {
    pub(super) name: Arc<str>,
    pub(super) quota: Quota,
}

impl Accounts {
    pub(super) fn new(max_subscriptions: usize, max_bytes: usize, used_bytes: Arc<AtomicUsize>) -> Accounts {
        Accounts {
            max_subscriptions,
            max_bytes,
            used_bytes,
            usage: Mutex::default(),
            rejected: Default::default(),
        }
    }

    pub(super) fn subscriptions(&self) -> usize {
        self.usage().subscriptions
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes.load(Relaxed)
    }

    pub(super) fn rejected(&self) -> Vec<(&'static str, u64)> {
        SETTINGS.into_iter().zip(self.rejected.iter().map(Counter::get)).collect()
    }

    /// Counts a subscription to the view `key`, whose definition takes `bytes`.
    ///
    /// # Errors
    /// `OVERLOADED`, with the setting that it exceeds.
    pub(super) fn add(&self, payer: &Payer, key: &ViewKey, bytes: usize) -> Result<()> {
        let mut usage = self.usage();
        if usage.subscriptions >= self.max_subscriptions {
            return Err(exceeded("live.subscriptions", self.max_subscriptions));
        }
        let account = usage.principals.get(&payer.name);
        if account.map_or(0, |account| account.subscriptions) >= payer.quota.subscriptions {
            return Err(exceeded("quotas.subscriptions", payer.quota.subscriptions));
        }
        let is_new = account.is_none_or(|account| !account.views.contains_key(key));
        let growth = if is_new { bytes } else { 0 };
        self.check_growth(growth)?;
        self.check_quota(payer, account.map_or(0, |account| account.bytes), growth)?;
        usage.subscriptions += 1;
        *usage.payers.entry(*key).or_default() += u32::from(is_new);
        let account = usage.principals.entry(payer.name.clone()).or_default();
        let charge = account.views.entry(*key).or_default();
        (charge.subscriptions, charge.bytes) = (charge.subscriptions + 1, charge.bytes + growth);
        (account.subscriptions, account.bytes) = (account.subscriptions + 1, account.bytes + growth);
        Ok(())
    }

    /// Reverts [`Accounts::add`].
    pub(super) fn remove(&self, payer: &Payer, key: &ViewKey) {
        let Usage { subscriptions, principals, payers } = &mut *self.usage();
        let Some(account) = principals.get_mut(&payer.name) else { return };
        let Some(charge) = account.views.get_mut(key) else { return };
        *subscriptions -= 1;
        (account.subscriptions, charge.subscriptions) = (account.subscriptions - 1, charge.subscriptions - 1);
        if charge.subscriptions == 0 {
            account.bytes -= charge.bytes;
            account.views.remove(key);
            if let Some(count) = payers.remove(key).filter(|count| *count > 1) {
                payers.insert(*key, count - 1);
            }
        }
        if account.subscriptions == 0 {
            principals.remove(&payer.name);
        }
    }

    /// Whether several principals subscribe to the view `key`.
    pub(super) fn is_shared(&self, key: &ViewKey) -> bool {
        self.usage().payers.get(key).is_some_and(|count| *count > 1)
    }

    /// Records that the principal's subscriptions to the view `key` are cancelled. Those of others continue.
    pub(super) fn cancel(&self, payer: &Payer, key: &ViewKey) {
        if let Some(charge) =
            self.usage().principals.get_mut(&payer.name).and_then(|it| it.views.get_mut(key))
        {
            charge.is_cancelled = true;
        }
    }

    /// Whether [`Accounts::cancel`] applies to the principal's subscriptions to the view `key`.
    pub(super) fn is_cancelled(&self, payer: &Payer, key: &ViewKey) -> bool {
        self.usage()
            .principals
            .get(&payer.name)
            .and_then(|it| it.views.get(key))
            .is_some_and(|it| it.is_cancelled)
    }

    /// Charges `bytes` for a view that the principal subscribes to, in place of the previous amount.
    ///
    /// # Errors
    /// `OVERLOADED` if that grows beyond its quota.
    pub(super) fn resize(&self, payer: &Payer, key: &ViewKey, bytes: usize) -> Result<()> {
        let mut usage = self.usage();
        let Some(account) = usage.principals.get_mut(&payer.name) else { return Ok(()) };
        let Some(charge) = account.views.get_mut(key) else { return Ok(()) };
        self.check_quota(payer, account.bytes, bytes.saturating_sub(charge.bytes))?;
        account.bytes = account.bytes - std::mem::replace(&mut charge.bytes, bytes) + bytes;
        Ok(())
    }

    /// # Errors
    /// `OVERLOADED` if the views of the process cannot grow by `bytes`.
    pub(super) fn check_growth(&self, bytes: usize) -> Result<()> {
        match bytes > 0 && self.used_bytes().saturating_add(bytes) > self.max_bytes {
            true => Err(exceeded("live.memory", self.max_bytes)),
            false => Ok(()),
        }
    }

    fn check_quota(&self, payer: &Payer, used: usize, growth: usize) -> Result<()> {
        let limit = match payer.quota.subscription_memory {
            usize::MAX => self.max_bytes / 2,
            limit => limit,
        };
        match growth > 0 && used.saturating_add(growth) > limit {
            true => Err(exceeded("quotas.subscription_memory", limit)),
            false => Ok(()),
        }
    }

    /// Counts `error` if it names one of the settings.
    pub(super) fn count(&self, error: &Error) {
        let is_named =
            |setting: &str| error.details().iter().any(|(name, value)| name == "setting" && value == setting);
        let counters = SETTINGS.iter().zip(&self.rejected);
        counters.filter(|(setting, _)| is_named(setting)).for_each(|(_, counter)| counter.add(1));
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn exceeded(setting: &str, limit: usize) -> Error {
    let owner = if setting.starts_with("live.") { "this peer server" } else { "this principal" };
    let unit = if setting.ends_with("memory") { "bytes of subscriptions" } else { "subscriptions" };
    let message = format!("{owner} has reached its limit of {limit} {unit} ({setting})");
    let hint = format!("remove or narrow subscriptions, add peer servers, or raise {setting}");
    Error::new(Code::Overloaded, message).with("limit", limit).with("setting", setting).hint(hint)
}
