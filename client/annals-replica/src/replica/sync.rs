//! Keeps the confirmed data in step with the server and with the store.

use std::collections::BTreeSet;

use annals_db::EntityId;
use annals_edn::{Code, Error};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::{Message, decode_error, encode_error, v1 as wire};
use bytes::Bytes;

use super::Replica;
use crate::confirmed::{Confirmed, schema_scope};
use crate::connection::{Connection, Doubt};
use crate::journal::Dequeued;
use crate::queue::{Entry, forget_reason, tempids};
use crate::rejections::is_rejection;
use crate::v1::{FORMAT, Lineage, Record, StoreRead};
use crate::{Result, forms};

impl Replica {
    /// Applies what the driver has read from the store.
    pub(super) fn load(&mut self, read: StoreRead) -> Result<()> {
        let entries: Vec<Entry> = read.entries.into_iter().map(Entry::decode).collect();
        let decode =
            |bytes: Bytes| (bytes.len(), Record::decode(bytes).ok().filter(|it| it.format == FORMAT));
        let records: Vec<(usize, Option<Record>)> = read.records.into_iter().map(decode).collect();
        if read.is_whole {
            let first = records.first().and_then(|(_, record)| record.as_ref()?.advance.as_ref());
            self.keep_past(first.map_or(0, |advance| advance.basis_t));
            self.confirmed = Confirmed::default();
            self.rebase(None);
            self.journal.restart();
            self.rejections.clear();
        }
        // The stream's changes would no longer apply to the data.
        if read.is_whole || !records.is_empty() {
            self.reconnect();
        }
        for (size, record) in records {
            record.iter().for_each(|record| self.rejections.apply(record));
            // A record cannot be applied after one that was lost.
            if self.journal.needs_snapshot && record.as_ref().is_none_or(|record| !record.is_snapshot) {
                continue;
            }
            let unreadable =
                || Error::new(Code::FormatUnsupported, "it is corrupt, or a later version wrote it");
            if let Err(cause) = record.ok_or_else(unreadable).and_then(|record| self.apply(&record, size)) {
                self.discard(&cause);
            }
        }
        self.leave_other_organization();
        // Another owner may have loaded further scopes, which would fall behind without a subscription.
        self.link.held.iter_mut().for_each(|held| held.extend(self.confirmed.scopes.keys().cloned()));
        if read.is_whole {
            self.reconcile(&entries.iter().map(|entry| entry.id).collect());
        }
        let is_blocked = entries.iter().any(|entry| !entry.is_readable());
        for entry in entries {
            if self.queue.add_stored(entry) {
                self.rebase(Some(Vec::new()));
            }
        }
        match is_blocked {
            true => Err(Error::new(
                Code::FormatUnsupported,
                "a pending transaction in the store cannot be read",
            )
            .hint("it and all later ones are kept, and are not sent; reload with the version that wrote it")),
            false => Ok(()),
        }
    }

    /// Prepares the queue for the whole queue of the store, whose ids are `stored`.
    fn reconcile(&mut self, stored: &BTreeSet<u128>) {
        // They are added again, in their order with those whose outcome was never stored.
        let known: Vec<Entry> = self.queue.entries.drain(..self.queue.stored()).collect();
        for entry in known.iter().filter(|entry| entry.is_readable() && !stored.contains(&entry.id)) {
            let unknown = Error::new(
                Code::UnknownOutcome,
                "another tab received the outcome of the transaction, which is no longer stored",
            )
            .hint("read the data to see whether it was committed");
            let outcome = Some(Outcome::Rejected(encode_error(&unknown)));
            let outcome =
                wire::LiveOutcome { tx_id: entry.stored.tx_id.clone(), outcome, ..Default::default() };
            self.step.output.settled.push(self.settled(entry, &outcome));
        }
        self.queue.reopen(stored);
    }

    pub(super) fn hold(&mut self, mut held: BTreeSet<Bytes>) -> Result<()> {
        // An application releases a draft when it commits it, but the commit has yet to be verified against it.
        if self.queue.entries.iter().any(|entry| entry.stored.draft.is_some()) {
            held.extend(self.confirmed.scopes.keys().chain(self.link.held.iter().flatten()).cloned());
        }
        let dropped: Vec<Bytes> =
            self.confirmed.scopes.keys().filter(|key| !held.contains(*key)).cloned().collect();
        self.link.held = Some(held);
        if dropped.is_empty() {
            return Ok(());
        }
        self.commit(&Record { dropped, ..self.local_record() })
    }

    pub(super) fn dismiss(&mut self, dismissed: Vec<Bytes>) -> Result<()> {
        self.commit(&Record { dismissed, ..self.local_record() })
    }

    /// A record that changes nothing.
    fn local_record(&self) -> Record {
        Record { format: FORMAT, advance: self.confirmed.advance.clone(), ..Record::default() }
    }

    pub(super) fn set_organization(&mut self, organization: String) {
        if self.link.organization.replace(organization.clone()) != Some(organization) {
            self.reconnect();
            self.leave_other_organization();
        }
    }

    /// Drops the confirmed data if it belongs to another organization than the JWT.
    fn leave_other_organization(&mut self) {
        let (organization, old) = (self.link.organization.clone(), &self.confirmed.lineage);
        if organization.is_some() && old.organization.is_some() && organization != old.organization {
            self.start_era(None, organization);
            self.forget_reasons();
            self.journal.needs_snapshot = true;
        }
    }

    /// Drops the confirmed data, whose entity ids have lost their meaning.
    fn start_era(&mut self, advance: Option<wire::LiveAdvance>, organization: Option<String>) {
        self.keep_held();
        let era = self.confirmed.lineage.era.wrapping_add(1);
        self.confirmed = Confirmed::new(advance, Lineage { era, organization, ..Lineage::default() });
        self.rebase(None);
        self.history.follow(None);
    }

    /// The settings are a request of their own. The server then sends heartbeats, however long the next one takes.
    pub(super) fn connect(&mut self) -> Result<()> {
        let Replica { link, confirmed, queue, step, .. } = self;
        let (mut connection, open) =
            Connection::open(&link.database, confirmed, queue, link.doubt, step.now_ms);
        connection.organization.clone_from(&link.organization);
        link.connection = Some(connection);
        step.output.requests.push(wire::LiveRequest { open: Some(open), ..Default::default() });
        if link.organization.is_none() || confirmed.lineage.organization.is_some() {
            return Ok(());
        }
        confirmed.lineage.organization.clone_from(&link.organization);
        self.write_snapshot(Vec::new())
    }

    /// Sends the subscriptions and transactions that the connection does not have yet.
    pub(super) fn synchronize(&mut self) -> Result<()> {
        let (mut request, now_ms) = (wire::LiveRequest::default(), self.step.now_ms);
        while let Some(connection) = &mut self.link.connection {
            let stored = || self.confirmed.scopes.keys().cloned().chain([schema_scope()]).collect();
            match &self.link.held {
                Some(held) => connection.hold(held, &self.confirmed, now_ms, &mut request),
                None => connection.hold(&stored(), &self.confirmed, now_ms, &mut request),
            }
            let Some(rejected) = connection.send(&self.queue, &self.journal, &self.confirmed, &mut request)
            else {
                break;
            };
            self.journal.unsent = Some(forms::tx_id(&rejected.tx_id)?);
            self.commit(&Record { outcomes: vec![rejected], ..self.local_record() })?;
        }
        if self.link.connection.is_some() && request != wire::LiveRequest::default() {
            self.step.output.requests.push(request);
        }
        Ok(())
    }

    pub(super) fn receive(&mut self, response: wire::LiveResponse) -> Result<()> {
        let (Some(connection), now_ms) = (&mut self.link.connection, self.step.now_ms) else { return Ok(()) };
        let mut update = match connection.receive(response, now_ms) {
            Ok(Some(update)) => update,
            Ok(None) => {
                self.step.output.requests.extend(connection.needs_keepalive(now_ms).then(Default::default));
                return Ok(());
            }
            Err(error) => {
                self.reconnect();
                return Err(error);
            }
        };
        let advance = update.advance.clone().unwrap_or_default();
        if connection.doubt != Doubt::None {
            return self.end_probe(advance);
        }
        let was = self.confirmed.advance.clone().unwrap_or_default();
        let is_news = advance.incarnation != was.incarnation || advance.excised_t > was.excised_t;
        if update.changes.is_empty()
            && update.outcomes.is_empty()
            && update.former_idents.is_none()
            && !is_news
        {
            self.keep_past(advance.basis_t);
            self.confirmed.advance = Some(wire::LiveAdvance { excised_t: was.excised_t, ..advance });
            return if self.journal.is_erasure_due(now_ms) {
                self.write_snapshot(Vec::new())
            } else {
                Ok(())
            };
        }
        // The message of a failed check quotes its value.
        for outcome in &mut update.outcomes {
            let entry = self.queue.get(forms::tx_id(&outcome.tx_id)?);
            if entry.is_some_and(|entry| entry.predates_excision(advance.excised_t.max(was.excised_t))) {
                forget_reason(outcome);
            }
        }
        let lacked_schema = self.confirmed.schema_error().is_some();
        self.confirmed.track_digests();
        self.commit(&update)?;
        match (lacked_schema, self.confirmed.schema_error()) {
            (false, None) => self.check_digests(&update)?,
            (true, None) => self.reload(),
            (_, Some(_)) => {}
        }
        Ok(())
    }

    /// Continues with the database that the name has now, whose state is `advance`.
    fn end_probe(&mut self, advance: wire::LiveAdvance) -> Result<()> {
        let may_continue = std::mem::take(&mut self.link.doubt) != Doubt::History;
        self.reconnect();
        match self.confirmed.advance.as_mut().filter(|_| may_continue) {
            Some(own) if own.incarnation == advance.incarnation => return Ok(()),
            // The server has found the basis in the history of a restored database.
            Some(own) if !advance.fingerprint.is_empty() && own.basis_t > 0 => {
                own.incarnation = advance.incarnation
            }
            _ => self.start_era(Some(advance), self.confirmed.lineage.organization.clone()),
        }
        self.history.follow(self.confirmed.advance.as_ref());
        self.write_snapshot(Vec::new())
    }

    /// Loads all scopes from scratch.
    fn reload(&mut self) {
        self.confirmed.scopes.values_mut().for_each(|scope| scope.token.clear());
        self.reconnect();
    }

    /// Loads the scopes again whose data differs from the server's.
    fn check_digests(&mut self, update: &Record) -> Result<()> {
        let changes = || update.changes.iter().filter_map(|it| Some((&it.scope, it.change.as_ref()?)));
        let mut checked = changes().filter(|(_, change)| !change.digest.is_empty());
        let differs = |(key, change): &(&Bytes, &wire::LiveChange)| {
            change.digest != forms::id_bytes(self.confirmed.digest_of(key))
        };
        let Some((key, _)) = checked.find(differs) else { return Ok(()) };
        // If a scope differs as soon as it is loaded, loading it again would not help.
        if !changes().any(|(other, change)| other == key && change.reset) {
            self.reload();
        }
        Err(Error::new(Code::Diverged, "the data of a scope differs from the server's")
            .hint("the replica loads its scopes again; report this if it recurs"))
    }

    pub(super) fn disconnect(&mut self, error: Bytes) -> Result<()> {
        self.link.connection = None;
        match (!error.is_empty()).then(|| decode_error(error).code()) {
            Some(Code::DbNotFound) => self.link.doubt = self.link.doubt.max(Doubt::Incarnation),
            Some(Code::Diverged) => self.link.doubt = Doubt::History,
            // The caller may no longer read the database.
            Some(Code::RoleMissing) if self.confirmed.advance.is_some() => {
                self.keep_held();
                self.drop_confirmed();
                self.forget_reasons();
                self.history.follow(None);
                self.write_snapshot(Vec::new())?;
            }
            _ => {}
        }
        Ok(())
    }

    fn reconnect(&mut self) {
        self.step.output.reconnect |= self.link.connection.take().is_some();
    }

    /// Applies a record that this replica has made or received, and stores it.
    fn commit(&mut self, record: &Record) -> Result<()> {
        let excised_t =
            |advance: &Option<wire::LiveAdvance>| advance.as_ref().map(|advance| advance.excised_t);
        let is_reloaded = |it: &crate::v1::ScopeChange| {
            it.change.as_ref().is_some_and(|change| change.reset || !change.error.is_empty())
                && self.confirmed.scopes.get(&it.scope).is_some_and(|scope| !scope.is_empty())
        };
        let is_excised =
            excised_t(&self.confirmed.advance).is_some_and(|was| Some(was) < excised_t(&record.advance));
        // Data that was excised or is no longer wanted must not stay in earlier records.
        self.journal.needs_snapshot |=
            is_excised || !record.dropped.is_empty() || record.changes.iter().any(is_reloaded);
        let (mut settled, mut rejections) = (Vec::new(), Record::default());
        for outcome in &record.outcomes {
            let id = forms::tx_id(&outcome.tx_id)?;
            let entry = self.queue.get(id);
            let is_resolution = entry.is_some_and(|entry| !entry.stored.resolves.is_empty());
            let is_done = matches!(outcome.outcome, Some(Outcome::Committed(_))) && !is_resolution;
            let (bytes, dependencies) =
                entry.map(|it| (it.bytes, it.dependencies.clone())).unwrap_or_default();
            settled.push(Dequeued { id, bytes, dependencies, is_done });
            entry.into_iter().for_each(|entry| self.finish_resolution(entry, &mut rejections));
        }
        let (mut bytes, first) = (record.encode_to_vec(), self.step.output.settled.len());
        if let Err(cause) = self.apply(record, bytes.len()) {
            self.discard(&cause);
            return Ok(());
        }
        rejections
            .rejections
            .extend(self.step.output.settled[first..].iter().filter(|it| is_rejection(it)).cloned());
        self.merge_rejections(&mut rejections);
        [record, &rejections].into_iter().for_each(|record| self.rejections.apply(record));
        if is_excised {
            self.forget_reasons();
        }
        if self.journal.is_snapshot_due() || self.journal.is_erasure_due(self.step.now_ms) {
            return self.write_snapshot(settled);
        }
        // Concatenated messages are read as one.
        bytes.extend(rejections.encode_to_vec());
        self.step.output.writes.push(self.journal.write(bytes.into(), false, settled));
        Ok(())
    }

    fn forget_reasons(&mut self) {
        self.queue.forget_reasons();
        self.rejections.forget_reasons(self.confirmed.db());
    }

    /// Applies a record of `size` bytes.
    fn apply(&mut self, record: &Record, size: usize) -> Result<()> {
        let (was, now) = (self.confirmed.advance.clone(), record.advance.clone().unwrap_or_default());
        let is_load = record.changes.iter().any(|change| !self.confirmed.scopes.contains_key(&change.scope));
        self.keep_past(now.basis_t);
        let changed = self.confirmed.apply(record)?;
        if let Some((was, advance)) = was.zip(self.confirmed.advance.as_mut()) {
            advance.excised_t = if was.incarnation == now.incarnation {
                now.excised_t.max(was.excised_t)
            } else {
                now.excised_t
            };
        }
        self.history.follow(self.confirmed.advance.as_ref());
        self.rebase(changed);
        self.journal.count(record, size, is_load, self.step.now_ms);
        let undurable: BTreeSet<u128> = self.journal.undurable().collect();
        self.queue.prune(|id| undurable.contains(&id));
        for outcome in &record.outcomes {
            let (tx, entry) = (forms::tx_id(&outcome.tx_id)?, self.queue.settle(outcome)?);
            // The earlier outcomes in a snapshot may be from another era.
            for tempid in tempids(outcome).iter().filter(|_| entry.is_some()) {
                self.predictor.ids.resolve(tx, &tempid.name.as_str().into(), EntityId(tempid.entity), true);
            }
            if let Some(entry) = entry {
                self.step.output.settled.push(self.settled(&entry, outcome));
            }
        }
        Ok(())
    }

    /// Adds the confirmed value to the history, if the next one has the later basis `next`.
    fn keep_past(&mut self, next: u64) {
        if self.confirmed.advance.is_some() && self.confirmed.basis() < next {
            let scopes = self.confirmed.scopes.keys().cloned().collect();
            self.history.push(self.confirmed.basis(), self.confirmed.db().clone(), scopes, self.step.now_ms);
        }
    }

    pub(super) fn write_snapshot(&mut self, settled: Vec<Dequeued>) -> Result<()> {
        let (outcomes, rejections) = (self.queue.outcomes(), self.rejections.all());
        let record = Record { outcomes, rejections, ..self.confirmed.snapshot()? };
        let bytes = Bytes::from(record.encode_to_vec());
        self.journal.count(&record, bytes.len(), true, self.step.now_ms);
        let mut write = self.journal.write(bytes, true, settled);
        if self.journal.is_failing() {
            write.removable = self.journal.removable(&self.queue);
        }
        self.step.output.writes.push(write);
        Ok(())
    }

    /// Writes a snapshot after a write has failed.
    pub(super) fn repair_store(&mut self) -> Result<()> {
        self.journal.failures = self.journal.failures.saturating_add(1);
        self.write_snapshot(Vec::new())
    }

    /// Drops the confirmed data because a record could not be applied. The queue is kept.
    fn discard(&mut self, cause: &Error) {
        self.keep_held();
        self.drop_confirmed();
        self.journal.needs_snapshot = true;
        self.reconnect();
        let message = format!("the local copy of the data cannot be used: {}", cause.message());
        self.report(
            &Error::new(cause.code(), message)
                .hint("the replica loads it again; pending transactions are kept"),
        );
    }

    /// Keeps subscribing to the stored scopes, which are about to be lost, until the driver names others.
    fn keep_held(&mut self) {
        self.link
            .held
            .get_or_insert_with(|| self.confirmed.scopes.keys().cloned().chain([schema_scope()]).collect());
    }

    fn drop_confirmed(&mut self) {
        let lineage = Lineage { dropped_at: self.confirmed.point(), ..self.confirmed.lineage.clone() };
        self.confirmed = Confirmed::new(None, lineage);
        self.rebase(None);
    }
}
