//! The data of the suite: teams of users, their projects, the tasks of each project, and random changes to those.

use std::fmt::Write;
use std::time::Duration;

use annals_wire::v1;
use annals_wire::v1::access_change::Change;
use anyhow::Result;

use super::DATABASE;
use super::server::Server;
use super::writes::Writer;
use crate::random::Random;

/// Project `n` belongs to team `n % TEAMS`.
const TEAMS: usize = 10;
const MEMBERS: usize = 10;
/// The entities of a transaction while the data is loaded.
const BATCH: usize = 5_000;
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(600);

const SCHEMA: &str = "[
 {:db/ident :user/id :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :team/key :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :team/member :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :project/key :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :project/team :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :task/key :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :task/project :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :task/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :task/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";

/// Users can read the projects of their teams and their tasks, and can write the tasks.
const PREDICATES: &str = "[
 {:db/ident :app/read?
  :db/fn {:params [?e ?sub]
          :where [[?u :user/id ?sub]
                  (or-join [?e ?u]
                    (and [?e :task/project ?p] [?p :project/team ?t] [?t :team/member ?u])
                    (and [?e :project/team ?t] [?t :team/member ?u]))]}}
 {:db/ident :app/write?
  :db/fn {:params [?e ?sub]
          :where [[?e :task/project ?p] [?p :project/team ?t] [?t :team/member ?u] [?u :user/id ?sub]]}}]";

/// The tasks that exist.
pub struct Tasks {
    projects: Vec<Project>,
    /// The next key of a task, and the next value of an edit.
    counter: u64,
    random: Random,
}

struct Project {
    /// The keys of its tasks.
    keys: Vec<u64>,
    initial_size: usize,
}

impl Tasks {
    /// Creates and indexes a database with a project of each size. Their tasks are interleaved in id order.
    pub async fn load(server: &Server, sizes: &[usize]) -> Result<Tasks> {
        let client = server.client()?;
        client.create_database(DATABASE, v1::DatabaseOptions::default(), false).await?;
        for data in [SCHEMA, PREDICATES, &teams()?] {
            client.transact(DATABASE, data).await?;
        }
        let projects = sizes.iter().map(|&initial_size| Project { keys: Vec::new(), initial_size }).collect();
        let mut tasks = Tasks { projects, counter: 0, random: Random(39) };
        let mut writer = Writer::backend(server)?;
        let project = |key| format!("{{:project/key {key} :project/team [:team/key {}]}}", key % TEAMS);
        let mut forms = Vec::from_iter((0..sizes.len()).map(project));
        commit(&mut writer, &std::mem::take(&mut forms)).await?;
        let largest = sizes.iter().copied().max().unwrap_or_default();
        for step in 0..largest {
            for (project, size) in sizes.iter().enumerate() {
                if tasks.count(project) * largest <= step * size {
                    forms.push(tasks.insert(project));
                }
            }
            if forms.len() >= BATCH || step + 1 == largest {
                commit(&mut writer, &std::mem::take(&mut forms)).await?;
            }
        }
        client.checkpoint(DATABASE, CHECKPOINT_TIMEOUT).await?;
        Ok(tasks)
    }

    /// The number of tasks of a project.
    pub fn count(&self, project: usize) -> usize {
        self.projects[project].keys.len()
    }

    /// A transaction that changes one task of `project`. Half are edits. The others are inserts and deletes, which
    /// keep the project within one task of its initial size.
    pub fn change(&mut self, project: usize) -> String {
        let Project { keys, initial_size } = &mut self.projects[project];
        let at = self.random.below(keys.len().max(1) as u64) as usize;
        let form = if !keys.is_empty() && self.random.below(2) == 0 {
            self.counter += 1;
            format!("[:db/add [:task/key {}] :task/number {}]", keys[at], self.counter)
        } else if keys.len() + self.random.below(2) as usize > *initial_size {
            format!("[:db/retractEntity [:task/key {}]]", keys.swap_remove(at))
        } else {
            self.insert(project)
        };
        format!("[{form}]")
    }

    fn insert(&mut self, project: usize) -> String {
        self.counter += 1;
        let key = self.counter;
        self.projects[project].keys.push(key);
        format!(
            "{{:task/key {key} :task/project [:project/key {project}] :task/title \"Task number {key}\" \
             :task/number {key}}}"
        )
    }
}

/// The id of member `number` of `team`.
pub fn member(team: usize, number: usize) -> String {
    format!("user-{team}-{number}")
}

/// Lets every JWT read and write under the membership policy.
pub async fn grant_members(server: &Server) -> Result<()> {
    let (read, write) = ("(app/read? ?e ?claim/sub)".into(), "(app/write? ?e ?claim/sub)".into());
    let grant = v1::Grant {
        name: "members".into(),
        principal: "jwt:*".into(),
        role: v1::AccessRole::Writer.into(),
        databases: vec![DATABASE.into()],
        policy: Some(v1::Policy { read, write, ..Default::default() }),
        ..Default::default()
    };
    server.client()?.update_access(vec![Change::CreateGrant(grant)]).await?;
    Ok(())
}

fn teams() -> Result<String> {
    let mut forms = String::new();
    for team in 0..TEAMS {
        let members = Vec::from_iter((0..MEMBERS).map(|n| format!("{{:user/id {:?}}}", member(team, n))));
        write!(forms, "{{:team/key {team} :team/member [{}]}}", members.concat())?;
    }
    Ok(format!("[{forms}]"))
}

async fn commit(writer: &mut Writer, forms: &[String]) -> Result<()> {
    for batch in forms.chunks(BATCH) {
        writer.send(format!("[{}]", batch.concat())).await?;
        writer.committed().await?;
    }
    Ok(())
}
