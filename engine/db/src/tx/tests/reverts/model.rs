//! Compares reverts in random histories with a model that keeps every state, and reads neither the log nor the history.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::datoms::id::{AttrId, Partition};
use crate::datoms::order::Index;
use crate::datoms::split_mix;
use crate::schema::bootstrap::attr;
use crate::tests::attribute;

const PAIR: &str = "[{:db/ident :p/pair :db/valueType :db.type/tuple :db/tupleAttrs [:p/age :p/name]
                      :db/cardinality :db.cardinality/one}]";
/// The first t after the schema.
const FIRST_T: usize = 3;
/// The entity that the policy hides, in addition to all values of `:p/ssn`.
const HIDDEN: u64 = 4;

/// An entity, the ident of an attribute, and a value as EDN.
type Fact = (u64, String, String);
type State = BTreeSet<Fact>;

#[derive(Default)]
struct Model {
    /// by t, without excised facts
    states: Vec<State>,
    /// the transactions that requested an excision, retracted its record or lost a fact to it
    of_excisions: BTreeSet<usize>,
    last_excision: usize,
    keeps_history: bool,
    /// the transactions that asserted an excised fact again, and so may count as excised
    reasserting: BTreeSet<usize>,
    erased: State,
}

impl Model {
    fn push(&mut self, state: State) {
        let is_new = |fact: &Fact| !self.states.last().is_some_and(|last| last.contains(fact));
        if state.iter().any(|fact| is_new(fact) && self.erased.contains(fact)) {
            self.reasserting.insert(self.states.len());
        }
        self.states.push(state);
    }

    /// Applies the excision that the next transaction requests.
    fn excise(&mut self, is_named: impl Fn(&Fact) -> bool) {
        for t in 1..self.states.len() {
            if self.states[t].symmetric_difference(&self.states[t - 1]).any(&is_named) {
                self.of_excisions.insert(t);
            }
        }
        for state in &mut self.states {
            self.erased.extend(state.extract_if(.., &is_named));
        }
        self.last_excision = self.states.len();
    }

    /// The facts that a revert retracts and asserts, or the code of its rejection.
    fn revert(&self, t: usize, is_guarded: bool) -> Result<(State, State), &'static str> {
        let is_visible = |fact: &Fact| !is_guarded || (fact.0 != HIDDEN && fact.1 != ":p/ssn");
        let (added, removed) = (&self.states[t] - &self.states[t - 1], &self.states[t - 1] - &self.states[t]);
        let changed = &added | &removed;
        if is_guarded
            && (self.of_excisions.contains(&t) || changed.is_empty() || !changed.iter().all(is_visible))
        {
            return Err("POLICY_DENIED");
        } else if self.of_excisions.contains(&t) {
            return Err("NOT_REVERTIBLE");
        }
        let visible = |state: &State| state.iter().filter(|fact| is_visible(fact)).cloned().collect();
        let states: Vec<State> = self.states[t - 1..].iter().map(visible).collect();
        if has_conflict(&states, &added, &removed, self.keeps_history) {
            Err("REVERT_CONFLICT")
        } else {
            Ok((added, removed))
        }
    }
}

/// `states` begins with those before and after the transaction.
fn has_conflict(states: &[State], added: &State, removed: &State, keeps_history: bool) -> bool {
    let (before, after, now) = (&states[0], &states[1], &states[states.len() - 1]);
    let exists = |state: &State, e: u64| state.iter().any(|fact| fact.0 == e);
    let target =
        |fact: &Fact| fact.2.parse::<u64>().ok().filter(|_| [":p/friend", ":p/phones"].contains(&&*fact.1));
    let is_later =
        |fact: &&Fact| !added.contains(fact) && states[1..].iter().any(|state| !state.contains(fact));
    let later: Vec<&Fact> = now.iter().filter(is_later).collect();
    let is_single = |fact: &Fact| ![":p/nick", ":p/friend", ":p/phones"].contains(&&*fact.1);
    let overwrites =
        |old: &Fact, new: &Fact| (old.0, &old.1) == (new.0, &new.1) && (is_single(old) || old == new);
    let is_restored = |reference: &Fact| keeps_history && before.contains(reference);
    let is_shared = |old: &Fact, new: &Fact| {
        !is_restored(new) && old.1 == ":p/phones" && (&old.1, &old.2) == (&new.1, &new.2)
    };

    !added.is_subset(now)
        || added.iter().filter(|fact| !exists(before, fact.0)).any(|created| {
            later
                .iter()
                .any(|fact| fact.0 == created.0 || (target(fact) == Some(created.0) && !is_restored(fact)))
        })
        || removed.iter().any(|old| {
            let is_deleted = |e: u64| exists(before, e) && exists(after, e) && !exists(now, e);
            later.iter().any(|new| overwrites(old, new) || is_shared(old, new))
                || (!exists(after, old.0) && exists(now, old.0))
                || is_deleted(old.0)
                || target(old).is_some_and(is_deleted)
        })
}

/// The facts of people, after checking that each composite matches its members.
fn state_of(db: &Db) -> State {
    let fact = |datom: Datom| {
        let a = db.schema().ident(datom.a.entity())?.to_string();
        let is_own = a.starts_with(":p/") && datom.e.partition() != Partition::TX;
        is_own.then(|| (datom.e.0, a, form(&datom.v).to_string()))
    };
    let all = rows(db, &Range::all(Index::Eavt)).into_iter().filter_map(fact);
    let (pairs, state): (State, State) = all.partition(|fact| fact.1 == ":p/pair");
    let value = |e, a| state.iter().find(|fact| fact.0 == e && fact.1 == a).map_or("nil", |fact| &fact.2);
    let pair = |e| (e, ":p/pair".to_owned(), format!("[{} {}]", value(e, ":p/age"), value(e, ":p/name")));
    let members = state.iter().filter(|fact| [":p/age", ":p/name"].contains(&&*fact.1));
    assert_eq!(pairs, members.map(|fact| pair(fact.0)).collect());
    state
}

fn random_form(seed: &mut u64, state: &State) -> String {
    let [kind, e, x] = [13, 4, 3].map(|n| split_mix::next(seed) % n + 1);
    let phones = Vec::from_iter(state.iter().filter(|fact| fact.1 == ":p/number").map(|fact| fact.0));
    let phone = phones.get(x as usize % phones.len().max(1)).unwrap_or(&9);
    let form = match kind {
        1 | 2 => format!("[:db/add {e} :p/age {x}]"),
        3 => format!("[:db/add {e} :p/name \"{x}\"]"),
        4 => format!("[:db/add {e} :p/nick :n{x}]"),
        5 => format!("[:db/add {e} :p/ssn \"{x}\"]"),
        6 => format!("[:db/add {e} :p/friend {x}]"),
        7 => format!("{{:db/id {e} :p/phones [{{:p/number \"{x}\"}}]}}"),
        8 => format!("[:db/add {e} :p/phones {phone}]"),
        9 => format!("[:db/add {phone} :p/nick :n{x}]"),
        10 => format!("[:db/retract {e} {}]", [":p/age", ":p/nick", ":p/ssn"][x as usize - 1]),
        11 => format!("[:db/retract {e} {}]", [":p/friend", ":p/phones", ":p/name"][x as usize - 1]),
        12 => format!("[:db/retractEntity {e}]"),
        _ => format!("[:db/add \"annals.tx\" :p/age {x}]"),
    };
    // A revert must also cope with entities that were deleted and written again.
    format!("[:db/revive {e}] [:db/revive {phone}] {form}")
}

/// Compares one revert with the model, and returns its outcome.
fn check_revert(
    world: &World,
    model: &Model,
    t: usize,
    is_guarded: bool,
) -> Result<Arc<TxBody>, &'static str> {
    let ssn: AttrId = attribute(&world.db, "p/ssn");
    let policy = only(move |datom| datom.e.0 != HIDDEN && datom.a != ssn);
    let decide = |world: &World, text: &str| {
        let (body, _) = in_writer(world, |context| {
            if is_guarded {
                decide_guarded(world, (&policy, &policy), text, context)
            } else {
                world.decide_in(text, context)
            }
        });
        let is_leak = |error: &Error| is_guarded && error.message().contains(":p/ssn");
        body.inspect_err(|error| assert!(!is_leak(error), "{error}")).map_err(|error| error.code().as_str())
    };
    // No limit applies to a revert. A policy also reads the facts of the components that it attaches.
    let datoms = if is_guarded { world.limits.datoms } else { 0 };
    let small = World { limits: Limits { datoms, bytes: 0, fuel: 1, ..world.limits }, ..world.clone() };
    let outcome = decide(&small, &format!("[[:db/revert {t}]]"));
    let may_be_marked =
        model.reasserting.contains(&t) && (model.last_excision > t || !world.db.options().keep_history);
    if may_be_marked && matches!(outcome, Err("NOT_REVERTIBLE" | "POLICY_DENIED")) {
        return outcome;
    }
    let expected = model.revert(t, is_guarded).and_then(|(added, removed)| {
        // Constraints and the write policy treat it like the same changes, written out.
        let forms =
            added.iter().map(|fact| ("retract", fact)).chain(removed.iter().map(|fact| ("add", fact)));
        let forms = String::from_iter(
            forms.map(|(op, (e, a, v))| format!("[:db/revive {e}] [:db/{op} {e} {a} {v}]")),
        );
        decide(world, &format!("[{forms}]"))?;
        Ok(&(&model.states[model.states.len() - 1] - &added) | &removed)
    });
    let state = outcome.clone().map(|body| state_of(&world.db.fork().apply(&body).unwrap()));
    assert_eq!(
        state,
        expected,
        "revert of {t}, guarded: {is_guarded}, {:?}, log: {:?}",
        world.decide(&format!("[[:db/revert {t}]]")).err(),
        world.db.log(T(t as u64), T(99), 99)
    );
    outcome
}

#[test]
fn a_revert_has_the_expected_effect_or_a_true_reason_to_fail() {
    let mut outcomes: BTreeMap<(bool, &str), usize> = BTreeMap::new();
    for first_seed in 0..60 {
        let seed = &mut split_mix::nth(first_seed);
        let options = Options { keep_history: first_seed % 3 > 0, ..Options::default() };
        let (mut world, mut model) =
            (world_of(options, &[PAIR]), Model { keeps_history: options.keep_history, ..Model::default() });
        model.states.resize(FIRST_T, State::new());
        let port = Arc::default();
        for _ in 0..30 {
            let mut reverts = Vec::new();
            let recent = model.states.len().saturating_sub(6).max(FIRST_T)..model.states.len();
            for (t, is_guarded) in recent.flat_map(|t| [(t, false), (t, true)]) {
                let outcome = check_revert(&world, &model, t, is_guarded);
                *outcomes.entry((is_guarded, outcome.as_ref().err().unwrap_or(&"OK"))).or_default() += 1;
                reverts.extend(outcome);
            }
            let [action, e, count] = [20, 4, 3].map(|n| split_mix::next(seed) % n + 1);
            let body = match action {
                1 => {
                    model.excise(|fact| fact.0 == e && [":p/nick", ":p/ssn"].contains(&&*fact.1));
                    world.decide(&format!("[{{:db/excise {e} :db.excise/attrs [:p/nick :p/ssn]}}]"))
                }
                2..=6 if !reverts.is_empty() => {
                    Ok(reverts[split_mix::next(seed) as usize % reverts.len()].clone())
                }
                _ => {
                    let forms = (0..count).map(|_| random_form(seed, &model.states[model.states.len() - 1]));
                    world.decide(&format!("[{}]", String::from_iter(forms)))
                }
            };
            let Ok(body) = body else { continue };
            world.apply(&body);
            if body.datoms.iter().any(|datom| datom.a == attr::EXCISE) {
                model.of_excisions.insert(model.states.len());
            }
            model.push(state_of(&world.db));
            if split_mix::next(seed).is_multiple_of(8) {
                world.db = indexed_in(&world, &port);
            }
        }
    }
    let frequent = Vec::from_iter(outcomes.iter().filter(|(_, count)| **count >= 5).map(|(key, _)| *key));
    let unguarded = ["NOT_REVERTIBLE", "OK", "REVERT_CONFLICT", "UNIQUE_CONFLICT"].map(|code| (false, code));
    let guarded = ["OK", "POLICY_DENIED", "REVERT_CONFLICT"].map(|code| (true, code));
    assert_eq!(frequent, [&unguarded[..], &guarded].concat(), "{outcomes:?}");
}
