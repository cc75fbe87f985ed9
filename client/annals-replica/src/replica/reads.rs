//! The reads of the application: of the prediction, of a draft, or of a past basis.

use std::collections::BTreeMap;
use std::sync::Arc;

use annals_db::{Datom, Db, EntityId, TxBody};
use annals_edn::{Code, Error, read_one};
use annals_wire::v1::entity_ref::Ref;
use annals_wire::v1::query_input::Input;
use annals_wire::v1::subscription::Subject as Asked;
use annals_wire::v1::{LiveQuery, LiveScope};
use annals_wire::value::{from_edn, to_edn};

use super::Replica;
use crate::Result;
use crate::drafts::Draft;
use crate::local::{Local, Pending};
use crate::prediction::{Prediction, Predictor};
use crate::v1::{LocalChange, Read};

/// The local subscriptions.
pub(super) struct Views {
    main: Local,
    /// The drafts that have subscriptions, each with the effects of its edits if they apply.
    drafts: BTreeMap<String, (Local, Option<Arc<TxBody>>)>,
    /// The draft and the subject of each subscription, as the application gave them.
    asked: BTreeMap<u64, (String, Option<Asked>)>,
}

impl Replica {
    pub(super) fn subscribe(&mut self, Read { subscription, draft, as_of_t }: Read) -> Result<()> {
        let subscription = subscription.unwrap_or_default();
        if as_of_t.is_some() || self.views.asked.contains_key(&subscription.id) {
            return Err(Error::new(
                Code::InvalidArgument,
                "a subscription needs a new id, and cannot be of a past basis",
            ));
        }
        let (id, current) = (subscription.id, current(subscription.subject.clone(), &self.predictor));
        let subscribed = self.views.local(&draft, &self.prediction.db).subscribe(id, current);
        self.views.asked.insert(id, (draft, subscription.subject));
        subscribed.inspect_err(|_| self.views.unsubscribe(id))?;
        self.show(Some(&[]), false)
    }

    pub(super) fn read(&mut self, Read { subscription, draft, as_of_t }: Read) -> Result<LocalChange> {
        let asked = current(subscription.unwrap_or_default().subject, &self.predictor);
        let (db, pending) = match as_of_t {
            None => (&self.prediction.db, &self.prediction.datoms[..]),
            Some(t) if self.confirmed.advance.is_some() && t == self.confirmed.basis() => {
                (self.confirmed.db(), &[][..])
            }
            Some(t) => (self.history.at(t, &self.wanted)?, &[][..]),
        };
        let db = if draft.is_empty() {
            db.clone()
        } else {
            Draft::read(db, &draft)?.view(db, &mut self.predictor)?.0
        };
        self.views.main.read(asked.as_ref(), &db, pending)
    }
}

impl Views {
    pub(super) fn new(db: &Db) -> Views {
        Views { main: Local::new(db.clone()), drafts: BTreeMap::new(), asked: BTreeMap::new() }
    }

    pub(super) fn unsubscribe(&mut self, id: u64) {
        let Some((draft, _)) = self.asked.remove(&id) else { return };
        self.drafts.get_mut(&draft).map_or(&mut self.main, |(local, _)| local).unsubscribe(id);
        self.drafts.retain(|_, (local, _)| !local.is_empty());
    }

    /// Moves to `prediction`, in which `changed` has changed if that is known, and appends the changes to `out`.
    pub(super) fn move_to(
        &mut self,
        prediction: &Prediction,
        changed: Option<&[Datom]>,
        pending: Pending<'_>,
        predictor: &mut Predictor,
        out: &mut Vec<LocalChange>,
    ) -> Result<()> {
        let db = &prediction.db;
        for (id, (draft, asked)) in self.asked.iter().filter(|_| !predictor.ids.aliases.is_empty()) {
            let local = self.drafts.get_mut(draft).map_or(&mut self.main, |(local, _)| local);
            local.subscribe(*id, current(asked.clone(), predictor))?;
        }
        self.main.move_to(db.clone(), changed);
        self.main.changes(pending, out)?;
        for (name, (local, effects)) in &mut self.drafts {
            let old = effects.take();
            match Draft::read(db, name).and_then(|draft| draft.view(db, predictor)) {
                Ok((view, body)) => {
                    let changed =
                        changed.zip(old).map(|(changed, old)| [changed, &old.datoms, &body.datoms].concat());
                    local.move_to(view, changed.as_deref());
                    local.changes(Pending::All(&prediction.datoms), out)?;
                    *effects = Some(body);
                }
                Err(error) => local.fail(&error, out),
            }
        }
        Ok(())
    }

    fn local(&mut self, draft: &str, db: &Db) -> &mut Local {
        if draft.is_empty() {
            return &mut self.main;
        }
        &mut self.drafts.entry(draft.to_owned()).or_insert_with(|| (Local::new(db.clone()), None)).0
    }
}

/// `asked` with the ids that its provisional ids stand for now.
fn current(mut asked: Option<Asked>, predictor: &Predictor) -> Option<Asked> {
    match asked.as_mut()? {
        Asked::Query(LiveQuery { inputs, .. }) | Asked::Scope(LiveScope { inputs, .. }) => {
            for input in inputs {
                match &mut input.input {
                    Some(Input::Value(value)) => predictor.make_current(value),
                    Some(Input::Edn(text)) => make_current(text, predictor),
                    _ => {}
                }
            }
        }
        Asked::Pull(pull) => {
            for entity in &mut pull.entities {
                match &mut entity.r#ref {
                    Some(Ref::Id(id)) => *id = predictor.ids.current(EntityId(*id)).0,
                    Some(Ref::Edn(text)) => make_current(text, predictor),
                    _ => {}
                }
            }
        }
    }
    asked
}

/// Text without an alias stays as it is, so that errors keep their positions.
fn make_current(text: &mut String, predictor: &Predictor) {
    let Ok(given) = read_one(text).map(|form| from_edn(&form)) else { return };
    let mut current = given.clone();
    predictor.make_current(&mut current);
    if current != given
        && let Ok(form) = to_edn(&current)
    {
        *text = form.to_string();
    }
}
