//! The server's side of a live stream, as live.proto specifies it. It panics if a request violates the protocol.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use annals_db::Db;
use annals_edn::{Code, Error};
use annals_live::{Answer, Row};
use annals_wire::db::{incarnation_to_wire, not_found};
use annals_wire::v1::read_level::Level;
use annals_wire::v1::subscription::Subject;
use annals_wire::{encode_error, v1};
use bytes::Bytes;

use super::count;
use super::server::State;

/// Small, so that many changes are divided, also within an entity.
const DATOMS_PER_RESPONSE: usize = 50;
const MAX_IN_FLIGHT: usize = 256;

#[derive(Default)]
pub struct Stream {
    user: String,
    /// Set when it is opened.
    incarnation: Option<u128>,
    row_format: u32,
    /// The lowest basis that the next update can have.
    floor: u64,
    sent_basis: Option<u64>,
    sent_idents: Option<v1::FormerIdents>,
    /// The ids of the subscriptions that were rejected since the last update.
    overloaded: Vec<u64>,
    subscriptions: BTreeMap<u64, Subscription>,
    used_ids: BTreeSet<u64>,
    /// The transactions that have not reached the writer.
    pub unwritten: VecDeque<v1::LiveTransaction>,
    outcomes: VecDeque<(u64, v1::LiveOutcome)>,
}

struct Subscription {
    scope: v1::LiveScope,
    /// What the client has, if that is known.
    answer: Option<Arc<Answer>>,
    is_new: bool,
}

impl Stream {
    pub fn new(user: &str) -> Stream {
        Stream { user: user.to_owned(), ..Stream::default() }
    }

    pub fn receive(&mut self, server: &mut State, request: v1::LiveRequest) -> Result<(), Error> {
        assert_eq!(request.open.is_some(), self.incarnation.is_none(), "only the first request opens");
        if let Some(open) = request.open {
            self.open(server, open)?;
        }
        self.check(server)?;
        self.subscriptions.retain(|id, _| !request.unsubscribe.contains(id));
        for v1::Subscription { id, subject, resume_token } in request.subscribe {
            let Some(Subject::Scope(scope)) = subject else { panic!("a replica subscribes only to scopes") };
            assert!(self.used_ids.insert(id), "the subscription id {id} was reused");
            if server.overloaded.is_some_and(|text| scope.query.contains(text)) {
                self.overloaded.push(id);
                continue;
            }
            let known =
                server.tokens.get(&resume_token).filter(|known| known.0 == self.user && known.1 == scope);
            if !resume_token.is_empty() {
                count(if known.is_some() { "resumed scope" } else { "unusable token" });
            }
            let answer = known.map(|known| known.2.clone());
            self.subscriptions.insert(id, Subscription { scope, answer, is_new: true });
        }
        self.floor = self.floor.max(request.at_least_t);
        self.unwritten.extend(request.transactions);
        assert!(
            self.unwritten.len() + self.outcomes.len() <= MAX_IN_FLIGHT,
            "too many transactions in flight"
        );
        Ok(())
    }

    fn open(&mut self, server: &State, open: v1::LiveOpen) -> Result<(), Error> {
        let (database, current) = (open.database.unwrap(), server.db().incarnation());
        let is_another = |bytes: &Bytes| !bytes.is_empty() && *bytes != incarnation_to_wire(current);
        (self.incarnation, self.row_format) = (Some(current.0), open.row_format);
        if is_another(&database.incarnation) {
            return Err(not_found(&database.name));
        }
        open.seen.iter().try_for_each(|seen| server.check_history(seen))?;
        self.floor = match database.read_level.and_then(|level| level.level) {
            Some(Level::AtLeastT(_)) if is_another(&database.seen_incarnation) => server.db().basis().0,
            Some(Level::AtLeastT(t)) => t,
            _ => 0,
        };
        self.floor = open.seen.map_or(self.floor, |seen| seen.t);
        Ok(())
    }

    fn check(&self, server: &State) -> Result<(), Error> {
        if server.revoked.contains(&self.user) {
            return Err(Error::new(Code::RoleMissing, "the grant was revoked"));
        }
        if self.incarnation != Some(server.db().incarnation().0) {
            return Err(not_found("tasks"));
        }
        assert!(self.floor <= server.db().basis().0, "the client waits for a basis of the future");
        Ok(())
    }

    /// Whether its transactions can still reach the writer.
    pub fn is_valid(&self, server: &State) -> bool {
        self.check(server).is_ok()
    }

    /// Lets the next transaction reach the writer.
    pub fn write(&mut self, server: &mut State) {
        if self.is_valid(server) {
            self.outcomes.extend(self.unwritten.pop_front().map(|transaction| server.write(&transaction)));
        }
    }

    /// The responses of the next update, from a peer server that is up to `lag` transactions behind. There are none if
    /// there is nothing to report.
    pub fn update(&mut self, server: &mut State, lag: u64) -> Result<Vec<v1::LiveResponse>, Error> {
        let Some(incarnation) = self.incarnation else { return Ok(Vec::new()) };
        self.check(server)?;
        let basis = server.db().basis().0.saturating_sub(lag).max(self.floor);
        let is_included = |(t, _): &(u64, v1::LiveOutcome)| *t <= basis;
        while !self.unwritten.is_empty() && self.outcomes.iter().all(is_included) {
            self.write(server);
        }
        let included = self.outcomes.iter().take_while(|outcome| is_included(outcome)).count();
        let has_new = !self.overloaded.is_empty() || self.subscriptions.values().any(|it| it.is_new);
        if self.sent_basis == Some(basis) && included == 0 && !has_new {
            return Ok(Vec::new());
        }
        (self.floor, self.sent_basis) = (basis, Some(basis));
        let error = encode_error(&Error::new(Code::Overloaded, "too many subscriptions"));
        let ended = |id| v1::LiveChange { id, error: error.clone(), ended: true, ..Default::default() };
        let mut responses = vec![v1::LiveResponse {
            changes: self.overloaded.drain(..).map(ended).collect(),
            former_idents: self.new_idents(&server.values[basis as usize]),
            ..Default::default()
        }];
        for (id, subscription) in &mut self.subscriptions {
            let answer = server.answer((incarnation, basis), &self.user, &subscription.scope);
            for mut change in subscription.changes(&answer, self.row_format) {
                if !change.digest.is_empty() {
                    server.last_serial += 1;
                    change.resume_token = Bytes::from(format!("token {}", server.last_serial));
                    let known = (self.user.clone(), subscription.scope.clone(), answer.clone());
                    server.tokens.insert(change.resume_token.clone(), known);
                }
                let changes = vec![v1::LiveChange { id: *id, ..change }];
                responses.push(v1::LiveResponse { changes, ..Default::default() });
            }
        }
        let db = &server.values[basis as usize];
        let advance = v1::LiveAdvance {
            incarnation: incarnation_to_wire(db.incarnation()),
            basis_t: basis,
            instant_ms: db.last_instant(),
            excised_t: db.last_excision()?.0,
            schema_on_read: false,
            fingerprint: server.point(basis).map_or(Bytes::from_static(&[0; 16]), |point| point.fingerprint),
            mark: 0,
        };
        let outcomes = self.outcomes.drain(..included).map(|(_, outcome)| outcome).collect();
        responses.push(v1::LiveResponse { outcomes, ..Default::default() });
        responses.push(v1::LiveResponse { advance: Some(advance), ..Default::default() });
        Ok(responses)
    }

    fn new_idents(&mut self, db: &Db) -> Option<v1::FormerIdents> {
        let former: BTreeMap<&str, u64> =
            db.schema().former_idents().map(|(it, e)| (it.as_str(), e.0)).collect();
        let idents =
            former.into_iter().map(|(ident, entity)| v1::FormerIdent { ident: ident.to_owned(), entity });
        let current = Some(v1::FormerIdents { idents: idents.collect() });
        current.clone().filter(|_| std::mem::replace(&mut self.sent_idents, current.clone()) != current)
    }
}

impl Subscription {
    fn changes(&mut self, answer: &Arc<Answer>, row_format: u32) -> Vec<v1::LiveChange> {
        let (old, is_new) = (self.answer.replace(answer.clone()), std::mem::take(&mut self.is_new));
        if let Some(error) = answer.error() {
            let is_known = old.is_some_and(|old| old.error().is_some());
            let change = v1::LiveChange { error: encode_error(error), ..Default::default() };
            count("failing scope");
            return if is_known { Vec::new() } else { vec![change] };
        }
        let old = old.filter(|old| old.error().is_none());
        let (reset, difference) = (old.is_none(), answer.difference(&old.unwrap_or_default()));
        if difference.is_empty() && !reset && !is_new {
            return Vec::new();
        }
        let asserted: Vec<Row<'_>> = difference.asserted.iter().collect();
        let mut chunks = asserted
            .chunks(DATOMS_PER_RESPONSE)
            .map(|rows| annals_results::chunk(rows.iter().copied(), row_format));
        let whole = annals_results::change(&difference, row_format);
        let mut changes = vec![v1::LiveChange { reset, asserted: chunks.next().flatten(), ..whole }];
        changes.extend(chunks.map(|asserted| v1::LiveChange { asserted, ..Default::default() }));
        changes.last_mut().unwrap().digest = Bytes::copy_from_slice(&answer.digest().to_be_bytes());
        changes
    }
}
