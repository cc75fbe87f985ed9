//! Random subscriptions under random transactions, with random plans and slices of one or two rows.

use std::collections::BTreeMap;

use annals_db::Db;
use annals_edn::Code;
use annals_live::{Answer, Context, Limits, evaluate};
use annals_seeds::{first_seed, seeds};

use crate::client::{Session, Subscription};
use crate::data::{self, Domain, is_no_identifier};
use crate::random::Random;
use crate::spec::{Kind, Lens, Observed, Outcome, Spec};
use crate::{application, generate, queries};

const SUBSCRIPTIONS: usize = 24;
const STEPS: usize = 30;
/// A query with more rows at the start is not subscribed to.
const MAX_ROWS: usize = 300;
/// The number of rows after which a plan is given up.
const MAX_PRODUCED: u64 = 50_000;

/// What every test must have seen, each in at least one of 400 comparisons.
const EVENTS: [&str; 10] = [
    "several slices",
    "a reused slice",
    "a change in a reused answer",
    "no evaluation",
    "a difference",
    "a difference in a scope",
    "a difference in a view",
    "a difference under a policy",
    "more slices",
    "fewer slices",
];

/// The number of comparisons in which each event occurred.
#[derive(Debug, Default)]
struct Counts(BTreeMap<&'static str, usize>);

#[test]
fn arbitrary_queries_of_tiny_databases_stay_fresh() {
    run(data::ENTITIES, 6, |_, _, random| generate::generated(&queries::query(random), random));
}

#[test]
fn application_queries_of_skewed_databases_stay_fresh() {
    run(48, 4, |domain, _, random| generate::generated(&application::query(domain, random), random));
}

#[test]
fn pulls_scopes_functions_and_the_log_stay_fresh() {
    let listed = |domain, db: &Db, random: &mut Random| generate::listed(domain, db.basis(), random);
    let counts = run(data::ENTITIES, 8, listed);
    assert!(first_seed(1) != 1 || counts.of("an error").min(counts.of("a recovery")) > 0, "{counts:?}");
    run(24, 2, listed);
}

fn run(entities: usize, rounds: u64, subject: impl Fn(Domain, &Db, &mut Random) -> Spec) -> Counts {
    let mut counts = Counts::default();
    seeds(1..1 + rounds).for_each(|seed| round(seed, entities, &subject, &mut counts));
    println!("{counts:?}");
    assert!(counts.of("not comparable") * 20 < counts.of("compared"), "{counts:?}");
    // Other seeds need not cover every event.
    if first_seed(1) == 1 {
        let is_rare = |event: &&str| counts.of(event) * 400 < counts.of("compared");
        assert_eq!(EVENTS.into_iter().filter(is_rare).collect::<Vec<_>>(), [""; 0], "{counts:?}");
    }
    counts
}

fn round(
    seed: u64,
    entities: usize,
    subject: &impl Fn(Domain, &Db, &mut Random) -> Spec,
    counts: &mut Counts,
) {
    let random = &mut Random(seed);
    let (mut timeline, domain) = generate::database(entities, random);
    let mut session = Session::new(&timeline.db, Limits::default());
    session.context.query.limits.rows = MAX_PRODUCED;
    while session.subscriptions.len() < SUBSCRIPTIONS {
        let spec = subject(domain, &timeline.db, random).through(generate::lens(timeline.db.basis(), random));
        let is_suitable = match spec.fresh(&timeline.db, session.context.query) {
            Ok(rows) => rows.len() <= MAX_ROWS && (!rows.is_empty() || random.chance(30)),
            Err(code) => code == Code::DivisionByZero || spec.text.contains(":late"),
        };
        if is_suitable {
            session.subscribe(spec);
        }
    }
    let mut changes = Vec::new();
    for _ in 0..STEPS {
        session.context.limits.slice_rows = 1 + random.below(2);
        session.context.limits.plan_seed = random.chance(50).then(|| random.below(1000) as u64);
        let before: Vec<_> = session.subscriptions.iter().map(|it| it.answer.clone()).collect();
        session.follow(&timeline.db);
        let place = format!("seed {seed}, {:?}, after {changes:?}", session.context.limits);
        for (subscription, before) in session.subscriptions.iter().zip(before) {
            match compare(subscription, &timeline.db, &session.context, &place) {
                true if changes.is_empty() => {}
                true => counts.add_step(subscription, &before),
                false => counts.add("not comparable", true),
            }
        }
        let count = if random.chance(15) { 3 } else { 1 };
        changes = (0..count).map(|_| generate::change(&mut timeline, domain, random)).collect();
        if random.chance(6) {
            timeline.index();
        }
    }
    session.registry.close(session.stream);
    assert_eq!((session.registry.views(), session.registry.bytes()), (0, 0));
}

/// Compares a subscription with an ordinary run, and a new answer with an unsliced one. False if that is not possible.
fn compare(subscription: &Subscription, db: &Db, context: &Context<'_>, place: &str) -> bool {
    let (spec, live) = (subscription.spec(), subscription.outcome());
    let fresh = spec.fresh(db, context.query);
    if live != fresh && (depends_on_plan(&live) || depends_on_plan(&fresh)) {
        return false;
    }
    assert_eq!(live, fresh, "{spec:?}\n{place}");
    if subscription.definition.state().runs == 0 {
        return true;
    }
    let limits = Limits { slice_rows: usize::MAX / 4, ..Limits::default() };
    let whole = evaluate(&Observed::new(spec.clone()), db, &Context { limits, ..*context });
    let whole = whole.expect("nothing interrupts it").answer;
    if let Some(error) = whole.error().filter(|_| live.is_ok()) {
        assert!(depends_on_plan(&Err(error.code())), "{error}: {spec:?}\n{place}");
        return false;
    }
    if live.is_ok() {
        assert_eq!(whole.slices(), 1);
        assert_eq!(subscription.answer.digest(), whole.digest(), "{live:?} of {spec:?}\n{place}");
    }
    true
}

/// Some plans refuse a value that is not an identifier where others find no match, and some do too much work.
fn depends_on_plan(outcome: &Outcome) -> bool {
    matches!(outcome, Err(code) if is_no_identifier(*code) || *code == Code::RowsBudgetExceeded)
}

impl Counts {
    fn of(&self, event: &str) -> usize {
        self.0.get(event).copied().unwrap_or(0)
    }

    fn add(&mut self, event: &'static str, has_occurred: bool) {
        *self.0.entry(event).or_default() += usize::from(has_occurred);
    }

    fn add_step(&mut self, subscription: &Subscription, before: &Answer) {
        let (Spec { kind, lens, .. }, after) = (subscription.spec(), &subscription.answer);
        let (runs, differs) = (subscription.definition.state().runs, subscription.edits > 0);
        let (failed, fails) = (before.error().is_some(), after.error().is_some());
        let is_reused = (1..after.slices()).contains(&runs);
        self.add("compared", true);
        self.add("several slices", after.slices() > 1);
        self.add("a reused slice", is_reused);
        self.add("a change in a reused answer", is_reused && differs);
        self.add("no evaluation", runs == 0);
        self.add("a difference", differs);
        self.add("a difference in a scope", differs && matches!(kind, Kind::Scope(_)));
        self.add("a difference in a view", differs && Lens { policy: None, ..*lens } != Lens::default());
        self.add("a difference under a policy", differs && lens.policy.is_some());
        self.add("more slices", !failed && after.slices() > before.slices());
        self.add("fewer slices", !fails && after.slices() < before.slices());
        self.add("an error", !failed && fails);
        self.add("a recovery", failed && !fails);
    }
}
