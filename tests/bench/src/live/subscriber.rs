//! Subscribers on raw gRPC streams. They decode every change and apply it to their own copy of the result.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use annals_client::{Bearer, Client, Edn, Node, Read, Row};
use annals_wire::v1::{query_input, subscription};
use annals_wire::{Rows, decode_error, v1};
use anyhow::{Context, Result, bail, ensure};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::DATABASE;
use super::server::{LiveCall, Server};
use super::tasks::Tasks;

const LIST: &str = "[:find ?e ?title ?number :in $ ?key
 :where [?p :project/key ?key] [?e :task/project ?p] [?e :task/title ?title] [?e :task/number ?number]]";
const SCOPE: &str = "[:find ?e :in $ ?key :where [?p :project/key ?key] [?e :task/project ?p]]";
const SCOPE_DATOMS: &str = "[:find ?e ?ident ?v :in $ ?key
 :where [?p :project/key ?key] [?e :task/project ?p] [?e ?a ?v] [?a :db/ident ?ident]]";
const QUEUED_UPDATES: usize = 1024;
/// The longest wait for an update.
const TIMEOUT: Duration = Duration::from_secs(120);

/// How the tasks of a project are subscribed to.
#[derive(Clone, Copy)]
pub enum Subject {
    /// A query for the id, title and number of each.
    List,
    /// A scope with all of their datoms.
    Scope,
}

/// Any number of streams, which are closed when this is dropped.
pub struct Subscribers {
    subject: Subject,
    /// The subscriptions of each stream, indexed by their ids.
    streams: Vec<Copies>,
    receivers: JoinSet<()>,
    sender: mpsc::Sender<Result<Update>>,
    updates: mpsc::Receiver<Result<Update>>,
    /// The number of subscriptions to each project.
    counts: HashMap<usize, usize>,
}

/// An update that a stream has applied.
pub struct Update {
    /// The project of each subscription that has changed.
    pub projects: Vec<usize>,
    pub applied: Instant,
}

#[derive(Clone)]
struct Copies(Arc<Mutex<Vec<LocalCopy>>>);

/// The result of one subscription.
#[derive(Default)]
struct LocalCopy {
    project: usize,
    rows: Vec<Row>,
    /// The datoms of a scope, by entity.
    entities: HashMap<u64, Vec<Row>>,
}

impl Subject {
    /// Reads the projects with ordinary queries, so that the server's caches are full.
    pub async fn warm_up(self, server: &Server, projects: &[usize]) -> Result<()> {
        let client = server.client()?;
        for &project in projects {
            self.query(&client, project).await?;
        }
        Ok(())
    }

    async fn query(self, client: &Client, project: usize) -> Result<Vec<Row>> {
        let query = match self {
            Subject::List => LIST,
            Subject::Scope => SCOPE_DATOMS,
        };
        let mut results = client.query(DATABASE, query, &[project.to_string()], &Read::default()).await?;
        let mut rows = Vec::new();
        while let Some(row) = results.next().await? {
            rows.push(row);
        }
        Ok(rows)
    }

    fn subscription(self, id: usize, project: usize) -> v1::Subscription {
        let inputs = vec![v1::QueryInput { input: Some(query_input::Input::Edn(project.to_string())) }];
        let subject = match self {
            Subject::List => subscription::Subject::Query(v1::LiveQuery { query: LIST.into(), inputs }),
            Subject::Scope => subscription::Subject::Scope(v1::LiveScope {
                query: SCOPE.into(),
                inputs,
                ..Default::default()
            }),
        };
        v1::Subscription { id: id as u64, subject: Some(subject), ..Default::default() }
    }
}

impl Subscribers {
    /// No streams yet.
    pub fn new(subject: Subject) -> Subscribers {
        let (sender, updates) = mpsc::channel(QUEUED_UPDATES);
        Subscribers {
            subject,
            streams: Vec::new(),
            receivers: JoinSet::new(),
            sender,
            updates,
            counts: HashMap::new(),
        }
    }

    /// Opens a stream with a subscription to each of `projects`. Returns the time until it has their results.
    pub async fn add(
        &mut self,
        server: &Server,
        bearer: Option<&Bearer>,
        projects: &[usize],
    ) -> Result<Duration> {
        let call = server.open(bearer).await?;
        let copies = projects.iter().map(|&project| LocalCopy { project, ..Default::default() });
        let copies = Copies(Arc::new(Mutex::new(copies.collect())));
        let subscribe =
            projects.iter().enumerate().map(|(id, &project)| self.subject.subscription(id, project));
        let started = Instant::now();
        call.requests.send(v1::LiveRequest { subscribe: subscribe.collect(), ..Default::default() }).await?;
        self.streams.push(copies.clone());
        let sender = self.sender.clone();
        self.receivers.spawn(async move {
            if let Err(error) = receive(call, &copies, &sender).await {
                let _ = sender.send(Err(error)).await;
            }
        });
        let first = self.next().await?;
        ensure!(first.projects == projects, "the first update does not have every subscription");
        projects.iter().for_each(|&project| *self.counts.entry(project).or_default() += 1);
        Ok(first.applied - started)
    }

    /// The next update with changes, from any stream. Cancelling this loses none.
    pub async fn next(&mut self) -> Result<Update> {
        let update = tokio::time::timeout(TIMEOUT, self.updates.recv()).await.context("no update arrives")?;
        update.context("the channel of updates is closed")?
    }

    /// Each project that is subscribed to, in order, with its number of subscriptions.
    pub fn projects(&self) -> Vec<(usize, usize)> {
        let mut projects = Vec::from_iter(self.counts.iter().map(|(&project, &count)| (project, count)));
        projects.sort_unstable();
        projects
    }

    /// The number of rows in all lists.
    pub fn rows(&self) -> usize {
        self.streams
            .iter()
            .map(|copies| copies.lock().iter().map(|copy| copy.rows.len()).sum::<usize>())
            .sum()
    }

    /// Fails unless every copy equals a fresh query, and has as many tasks as the writes have left.
    pub async fn verify(self, server: &Server, tasks: &Tasks) -> Result<()> {
        let client = server.client()?;
        let mut copies =
            Vec::from_iter(self.streams.iter().flat_map(|copies| std::mem::take(&mut *copies.lock())));
        copies.sort_by_key(|copy| copy.project);
        for copies in copies.chunk_by(|x, y| x.project == y.project) {
            let project = copies[0].project;
            let fresh = self.subject.query(&client, project).await?;
            for copy in copies {
                let (count, is_equal) = match self.subject {
                    Subject::List => (copy.rows.len(), copy.rows == fresh),
                    Subject::Scope => {
                        (copy.entities.len(), sorted(copy.entities.values().flatten()) == sorted(&fresh))
                    }
                };
                ensure!(is_equal, "a subscription to project {project} differs from a fresh query");
                ensure!(
                    count == tasks.count(project),
                    "project {project} has {count} tasks, not {}",
                    tasks.count(project)
                );
            }
        }
        Ok(())
    }
}

impl Copies {
    fn lock(&self) -> MutexGuard<'_, Vec<LocalCopy>> {
        self.0.lock().expect("no holder panics")
    }

    /// Applies a change, and returns the project of its subscription.
    fn apply(&self, change: &v1::LiveChange) -> Result<usize> {
        let mut copies = self.lock();
        let copy = copies.get_mut(change.id as usize).context("a change has an unknown id")?;
        copy.apply(change)?;
        Ok(copy.project)
    }
}

impl LocalCopy {
    fn apply(&mut self, change: &v1::LiveChange) -> Result<()> {
        ensure!(change.error.is_empty(), "a subscription failed: {}", decode_error(change.error.clone()));
        if change.reset {
            *self = LocalCopy { project: self.project, ..Default::default() };
        }
        let mut inserted = decode(change.rows.as_ref())?.into_iter();
        for splice in &change.splices {
            let range = splice.at as usize..splice.at as usize + splice.removed as usize;
            ensure!(range.end <= self.rows.len(), "a splice is out of range");
            self.rows.splice(range, inserted.by_ref().take(splice.inserted as usize));
        }
        for entity in &change.left {
            self.entities.remove(entity);
        }
        for datom in decode(change.retracted.as_ref())? {
            self.datoms_of(&datom)?.retain(|other| *other != datom);
        }
        for datom in decode(change.asserted.as_ref())? {
            self.datoms_of(&datom)?.push(datom);
        }
        Ok(())
    }

    /// The datoms with the same entity as `datom`.
    fn datoms_of(&mut self, datom: &[Edn]) -> Result<&mut Vec<Row>> {
        let Some(Node::Long(entity)) = datom.first().map(|cell| &cell.node) else {
            bail!("a datom has no entity")
        };
        Ok(self.entities.entry(entity.cast_unsigned()).or_default())
    }
}

/// Applies the changes of a stream, and reports each update that has any.
async fn receive(mut call: LiveCall, copies: &Copies, updates: &mpsc::Sender<Result<Update>>) -> Result<()> {
    let mut changed = Vec::new();
    loop {
        let response = call.receive().await?;
        for change in &response.changes {
            changed.push((change.id, copies.apply(change)?));
        }
        if response.advance.is_some() && !changed.is_empty() {
            let applied = Instant::now();
            changed.sort_unstable();
            changed.dedup();
            let projects = changed.drain(..).map(|(_, project)| project).collect();
            if updates.send(Ok(Update { projects, applied })).await.is_err() {
                return Ok(());
            }
        }
    }
}

fn decode(chunk: Option<&v1::Chunk>) -> Result<Vec<Row>> {
    let Some(chunk) = chunk else { return Ok(Vec::new()) };
    let rows = Rows::new(chunk)?;
    (0..rows.len()).map(|row| (0..rows.width()).map(|column| Ok(rows.edn(row, column)?)).collect()).collect()
}

fn sorted<'a>(rows: impl IntoIterator<Item = &'a Row>) -> Vec<Vec<String>> {
    let mut rows = Vec::from_iter(rows.into_iter().map(|row| Vec::from_iter(row.iter().map(Edn::to_string))));
    rows.sort_unstable();
    rows
}
