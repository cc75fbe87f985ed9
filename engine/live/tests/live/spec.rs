//! Subscriptions as text, and their expected results, which are computed without the live engine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use annals_db::reads::Recorder;
use annals_db::{Actor, AttrId, Batch, Columns, Db, Index, Range, T};
use annals_edn::{Code, Edn, Error, Node, read_all, read_one};
use annals_live::{Definition, Subject};
use annals_query::datum::value_to_edn;
use annals_query::policy::Policies;
use annals_query::{Argument, Pattern, Prepared, QueryCtx, Shaper, filter, pull_many};

/// The rows of a list in order, the sorted datoms of a scope, or an error.
pub type Outcome = Result<Vec<String>, Code>;

/// What is subscribed to.
#[derive(Clone, Debug, Default)]
pub struct Spec {
    pub kind: Kind,
    /// the query, or the pattern of a pull
    pub text: String,
    /// the arguments after the database, or the entities of a pull
    pub arguments: String,
    pub lens: Lens,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Kind {
    #[default]
    Query,
    /// Each level of the pattern must select `:db/id`, and each reference must have a nested pattern.
    Scope(Option<&'static str>),
    Pull,
}

/// How the database is read.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Lens {
    /// a read predicate, for a caller whose claim `sub` is 1
    pub policy: Option<&'static str>,
    pub as_of: Option<T>,
    pub since: Option<T>,
    pub history: bool,
    pub filter: Option<&'static str>,
}

/// A definition that keeps its compiled query and policy as a server does, and counts its runs.
pub struct Observed {
    pub spec: Spec,
    policies: Policies,
    state: Mutex<State>,
}

#[derive(Default)]
pub struct State {
    prepared: Option<Arc<Prepared>>,
    /// the number of runs, each of which is for one slice or for the whole result
    pub runs: usize,
    /// the basis of the latest run
    pub basis: T,
    /// receives the reads instead of the engine's recorder
    pub recorder: Option<Arc<Recorder>>,
}

impl Spec {
    pub fn new(kind: Kind, text: &str, arguments: &str) -> Spec {
        Spec { kind, text: text.to_owned(), arguments: arguments.to_owned(), lens: Lens::default() }
    }

    pub fn query(text: &str) -> Spec {
        Spec::new(Kind::Query, text, "")
    }

    pub fn through(self, lens: Lens) -> Spec {
        Spec { lens, ..self }
    }

    /// The result of an ordinary run on `db`.
    pub fn fresh(&self, db: &Db, context: QueryCtx<'_>) -> Outcome {
        let run = || -> Result<Vec<String>, Error> {
            let db = self.lens.apply(db, &Policies::default())?;
            let rows = match self.kind {
                Kind::Query => self.rows(&db, context)?,
                Kind::Scope(pattern) => return scope(&db, &self.rows(&db, context)?, pattern),
                Kind::Pull => {
                    let pulled = pull_many(&db, &*parse(&self.text)?, &read_all(&self.arguments)?)?;
                    pulled.into_iter().map(|form| vec![form]).collect()
                }
            };
            Ok(rows.into_iter().map(|row| Edn::vector(row).to_string()).collect())
        };
        run().map_err(|error| error.code())
    }

    fn rows(&self, db: &Db, context: QueryCtx<'_>) -> Result<Vec<Vec<Edn>>, Error> {
        let arguments = self.arguments(db)?;
        let prepared = Prepared::new(&read_one(&self.text)?, &arguments)?;
        let (mut rows, mut all) = (prepared.run(&arguments, context)?, Vec::new());
        let mut shaper = Shaper::new(prepared.checked(), &arguments)?;
        while let Some(batch) = rows.next()? {
            all.extend(shaper.rows(&batch)?);
        }
        Ok(all)
    }

    fn arguments(&self, db: &Db) -> Result<Vec<Argument>, Error> {
        let forms = read_all(&self.arguments)?.into_iter().map(Argument::Form);
        Ok([Argument::Db(db.clone())].into_iter().chain(forms).collect())
    }
}

impl Lens {
    fn apply(&self, db: &Db, policies: &Policies) -> Result<Db, Error> {
        let actor = Actor::new("jwt:1".into(), [("sub".to_owned(), Edn::long(1))].into());
        let mut db = match self.policy {
            Some(policy) => policies.restrict(db, db, &read_all(policy)?, &actor)?,
            None => db.clone(),
        };
        db = self.as_of.into_iter().try_fold(db, |db, t| db.known_at(t))?;
        db = self.since.into_iter().fold(db, |db, t| db.since(t));
        db = if self.history { db.history() } else { db };
        self.filter.into_iter().try_fold(db, |db, text| filter(&db, &read_one(text)?))
    }
}

impl Observed {
    pub fn new(spec: Spec) -> Observed {
        Observed { spec, policies: Policies::default(), state: Mutex::default() }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no run has panicked")
    }
}

impl Definition for Observed {
    fn bind(&self, db: &Db) -> Result<Subject, Error> {
        let (spec, mut state) = (&self.spec, self.state());
        (state.runs, state.basis) = (state.runs + 1, db.basis());
        let db = state.recorder.clone().map_or_else(|| db.clone(), |recorder| db.recorded(recorder));
        let db = spec.lens.apply(&db, &self.policies)?;
        if spec.kind == Kind::Pull {
            return Ok(Subject::Pull(db, parse(&spec.text)?, read_all(&spec.arguments)?));
        }
        let arguments = spec.arguments(&db)?;
        let prepared = match state.prepared.take().filter(|prepared| prepared.fits(&arguments)) {
            Some(prepared) => prepared,
            None => Arc::new(Prepared::new(&read_one(&spec.text)?, &arguments)?),
        };
        state.prepared = Some(prepared.clone());
        Ok(match spec.kind {
            Kind::Scope(pattern) => {
                Subject::Scope { prepared, arguments, db, pattern: pattern.map(parse).transpose()? }
            }
            _ => Subject::Query(prepared, arguments),
        })
    }
}

fn parse(pattern: &str) -> Result<Arc<Pattern>, Error> {
    Ok(Arc::new(Pattern::parse(&read_one(pattern)?)?))
}

/// The datoms of the entities in `roots` and in their pulled trees, selected from a scan of the whole database.
fn scope(db: &Db, roots: &[Vec<Edn>], pattern: Option<&str>) -> Result<Vec<String>, Error> {
    let id = |row: &Vec<Edn>| match row[0].node {
        Node::Long(id) if id >= 0 => Ok(id as u64),
        _ => Err(Error::new(Code::NotAnEntity, "not an entity")),
    };
    let mut members = roots.iter().map(id).collect::<Result<BTreeSet<u64>, Error>>()?;
    if let Some(pattern) = pattern {
        let roots: Vec<Edn> = members.iter().map(|id| Edn::long(*id as i64)).collect();
        pull_many(db, &*parse(pattern)?, &roots)?.iter().for_each(|tree| add_ids(tree, &mut members));
    }
    if db.view().history {
        return Err(Error::new(Code::InvalidView, "a history view"));
    }
    let (mut scan, mut batch) = (db.scan(&Range::all(Index::Eavt), Columns::ALL), Batch::new(None));
    let mut entities: BTreeMap<u64, BTreeSet<String>> = BTreeMap::new();
    while scan.next(&mut batch)? {
        for row in (0..batch.rows).filter(|row| members.contains(&batch.e[*row])) {
            let ident = db.schema().attribute(AttrId(batch.a[row])).expect("it is declared").ident.clone();
            let (e, v) = (batch.e[row], value_to_edn(&batch.v.get(row)));
            let datom = Edn::vector(vec![Edn::long(e as i64), Edn::new(Node::Keyword(ident)), v]);
            entities.entry(e).or_default().insert(datom.to_string());
        }
    }
    Ok(entities.into_values().flatten().collect())
}

fn add_ids(tree: &Edn, ids: &mut BTreeSet<u64>) {
    if let Some(Node::Long(id)) = tree.get("db/id").map(|id| &id.node) {
        ids.insert(*id as u64);
    }
    match &tree.node {
        Node::Map(entries) => entries.iter().for_each(|(_, value)| add_ids(value, ids)),
        Node::Vector(items) => items.iter().for_each(|item| add_ids(item, ids)),
        _ => {}
    }
}
