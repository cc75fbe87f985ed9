//! `CheckAccess`: what another principal can read and write in a database, and why.
//!
//! The verdicts come from the code that enforces policies. Only administrators of the database get here, so the
//! reasons can quote any of its values.

use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Node, read_one};
use annals_peer::db::components::{NamedIndex, select};
use annals_peer::db::form::form;
use annals_peer::db::{Actor, Datom, Db};
use annals_peer::query::policy::Policies;
use annals_server::auth::{RowPolicy, parse_claims};
use annals_server::{Caller, Principal};
use annals_transport::Role;
use annals_wire::error_location::in_field;
use annals_wire::v1;

use crate::Result;
use crate::activity::truncated;
use crate::api::read::cursor::datoms::ident;
use crate::api::read::policy::{Restriction, actor_of};
use crate::api::read::request::{Resolver, deadline};
use crate::api::read::speculate::{Speculator, clock};
use crate::api::{Api, at_level};
use crate::scheduler::Job;

/// The maximum number of facts in a response.
const MAX_FACTS: usize = 1000;
/// The maximum size of a value, and of a reason, in a response.
const MAX_TEXT_BYTES: usize = 1 << 10;

/// The rights of one principal in one database value.
struct Check {
    db: Db,
    role: Option<Role>,
    reading: Option<Arc<RowPolicy>>,
    /// Evaluates transactions as the writer would for the principal.
    writer: Speculator,
}

impl Api {
    /// Explains what a principal can read and write in a database. Nothing is committed.
    ///
    /// # Errors
    /// `ROLE_MISSING`, `DB_NOT_FOUND`; an invalid principal, claim or entity identifier.
    pub async fn check_access(
        &self,
        caller: &Caller,
        request: v1::CheckAccessRequest,
    ) -> Result<v1::CheckAccessResponse> {
        let deadline = deadline(0);
        let mut resolver = Resolver::for_caller(self, caller, deadline, None);
        let latest = at_level(&request.database, v1::read_level::Level::Linearizable(Default::default()));
        let db = resolver.database(Some(&latest)).await?;
        let claims = Some(parse_claims(&request.claims)?).filter(|claims| !claims.is_empty());
        let principal = self.peer.access().assume(&request.principal, claims)?;
        let (role, grants, notes) = principal.explain(&request.database);
        let response = v1::CheckAccessResponse {
            role: role.map_or(v1::AccessRole::Unspecified, Into::into).into(),
            grants,
            notes,
            ..Default::default()
        };
        let check = Check::new(self, &principal, role, db, &request.database);
        let job = resolver.job("check-access", String::new());
        self.workers.call(job.clone(), deadline, move || check.complete(response, &request, &job)).await
    }
}

impl Check {
    fn new(api: &Api, principal: &Principal, role: Option<Role>, db: Db, name: &str) -> Check {
        let writing =
            principal.policy(Role::Writer, name).map(|policy| Restriction { policy, present: db.clone() });
        let writer = Speculator::new(api, actor_of(principal), writing);
        Check { db, role, reading: principal.policy(Role::Reader, name), writer }
    }

    fn policies(&self) -> &Policies {
        &self.writer.plans.policies
    }

    fn actor(&self) -> &Actor {
        &self.writer.actor
    }

    fn complete(
        &self,
        mut response: v1::CheckAccessResponse,
        request: &v1::CheckAccessRequest,
        job: &Job,
    ) -> Result<v1::CheckAccessResponse> {
        for note in self.notes() {
            if !response.notes.contains(&note) {
                response.notes.push(note);
            }
        }
        let datoms = self.datoms(&request.entities, &mut response.notes)?;
        for datom in datoms.iter().take_while(|_| !job.is_set()) {
            let (visible, reason) = self.verdict(datom);
            let value = truncated(&form(&datom.v).to_string(), MAX_TEXT_BYTES);
            let fact = format!("[{} :{} {value}]", datom.e.0, ident(&self.db, datom.a));
            response.facts.push(v1::CheckedFact {
                fact,
                visible,
                reason: truncated(&reason, MAX_TEXT_BYTES),
            });
        }
        if !request.tx_data.is_empty() {
            let tx_data = read_one(&request.tx_data)
                .map_err(|error| in_field(error, "tx_data", Some(&request.tx_data)))?;
            let reason = self.dry_run(&tx_data).err().map(|error| describe(&error));
            response.transaction = Some(v1::CheckedTransaction {
                allowed: reason.is_none(),
                reason: reason.unwrap_or_default(),
            });
        }
        Ok(response)
    }

    /// Why predicates cannot be evaluated or are always false, and their likely mistakes.
    fn notes(&self) -> Vec<String> {
        let read =
            self.reading.iter().flat_map(|policy| policy.read.iter().flatten()).map(|call| (call, None));
        let write = self.writer.restriction.iter().flat_map(|restriction| &restriction.policy.write);
        let mut notes = Vec::new();
        for (call, around) in read.chain(write.map(|call| (call, Some((&self.db, &self.db))))) {
            for name in claims_in(call).filter(|name| self.actor().claim(name).is_none()) {
                notes.push(format!("{call} is always false, because the principal has no claim {name}"));
            }
            if let Err(error) = self.policies().verdicts(call, &self.db, &self.db, around, self.actor(), &[])
            {
                notes.push(format!("{call} cannot be evaluated: {}", describe(&error)));
            }
            let warnings = self.policies().warnings(call, &self.db, self.actor());
            notes.extend(warnings.iter().map(|warning| format!("warning: {call}: {warning}")));
        }
        notes
    }

    /// The current facts of `entities`.
    fn datoms(&self, entities: &[String], notes: &mut Vec<String>) -> Result<Vec<Datom>> {
        let mut datoms = Vec::new();
        for (at, text) in entities.iter().enumerate() {
            let selection =
                read_one(text).and_then(|entity| select(&self.db, NamedIndex::Eavt, &[entity], false));
            let selection =
                selection.map_err(|error| in_field(error, format_args!("entities[{at}]"), Some(text)))?;
            let found = selection.collect(&self.db, MAX_FACTS + 1)?;
            if found.is_empty() {
                notes.push(format!("entity {} has no facts", truncated(text, MAX_TEXT_BYTES)));
            }
            datoms.extend(found);
            if datoms.len() > MAX_FACTS {
                datoms.truncate(MAX_FACTS);
                notes.push(format!("only the first {MAX_FACTS} facts are shown"));
                break;
            }
        }
        Ok(datoms)
    }

    /// Whether the principal can read a fact, and why.
    fn verdict(&self, datom: &Datom) -> (bool, String) {
        if self.role.is_none() {
            return (false, "the principal has no role for this database".to_owned());
        }
        let Some(read) = self.reading.as_ref().and_then(|policy| policy.read.as_deref()) else {
            return (true, "no policy applies".to_owned());
        };
        let (db, datoms) = (&self.db, std::slice::from_ref(datom));
        let shown =
            self.policies().restrict(db, db, read, self.actor()).and_then(|db| db.shown(datoms.to_vec()));
        let is_visible = shown.is_ok_and(|shown| !shown.is_empty());
        let mut reasons = Vec::new();
        for call in read {
            match self.policies().verdicts(call, db, db, None, self.actor(), datoms) {
                Ok(holds) if holds != [true] => reasons.push(format!("{call} is false")),
                Ok(_) if is_visible => return (true, format!("{call} is true")),
                Ok(_) => reasons.push(format!("{call} is true")),
                Err(error) => reasons.push(format!("{call} fails: {}", describe(&error))),
            }
        }
        match is_visible {
            true => (true, "no policy hides this fact".to_owned()),
            false => (false, reasons.join("; ")),
        }
    }

    fn dry_run(&self, tx_data: &Edn) -> Result<()> {
        if matches!(self.role, None | Some(Role::Reader)) {
            return Err(Error::new(Code::RoleMissing, "the principal is not a writer of this database"));
        }
        self.writer.transact(&self.db.fork(), tx_data, &self.writer.context(clock()), true).map(drop)
    }
}

/// The names of the claims that a predicate takes as arguments.
fn claims_in(call: &Edn) -> impl Iterator<Item = &str> {
    call.as_seq().into_iter().flatten().filter_map(|argument| match &argument.node {
        Node::Symbol(name) => name.as_str().strip_prefix("?claim/"),
        Node::List(call) if call.first() == Some(&Edn::symbol("claim")) => call.get(1)?.as_str(),
        _ => None,
    })
}

/// An error on one line, with its details.
fn describe(error: &Error) -> String {
    let text = format!("{}: {}", error.code().as_str(), error.message());
    error.details().iter().fold(text, |text, (name, value)| format!("{text}; {name}: {value}"))
}
