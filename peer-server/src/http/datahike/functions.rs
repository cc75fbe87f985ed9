//! The route table: one row for each function of Datahike's API that is supported.

use annals_edn::{Code, Error};
use annals_server::auth::routes::{Access, Lifetime, Route, ScopeRule};
use annals_server::front_end::Response;
use annals_transport::Role::{Admin, Reader, Writer};
use futures_util::future::BoxFuture;

use super::call::Call;
use super::{catalog, datoms, entities, query, schema, transact, views};
use crate::Result;

/// A function of Datahike's API.
pub struct Function {
    /// The last segment of its path.
    pub name: &'static str,
    /// Whether the result depends only on the arguments, so that it is served by GET as well as POST.
    pub is_read: bool,
    /// The access rules, and the name in metrics and logs.
    pub route: Route,
    /// The elements of the argument vector, for the documentation.
    pub arguments: &'static str,
    /// What it does, in one line.
    pub summary: &'static str,
    /// Reads the arguments and produces the response.
    pub serve: fn(Call) -> BoxFuture<'static, Result<Response>>,
}

macro_rules! functions {
    (@GET) => { true };
    (@POST) => { false };
    ($($verb:ident $name:literal $role:ident $serve:path, $arguments:literal $summary:literal;)*) => {
        &[$(Function {
            name: $name,
            is_read: functions!(@$verb),
            route: Route::http(
                concat!("datahike/", $name),
                Access::Needs($role),
                ScopeRule::Databases,
                Lifetime::Bounded,
            ),
            arguments: $arguments,
            summary: $summary,
            serve: |call| Box::pin($serve(call)),
        }),*]
    };
}

/// Every supported function.
pub static FUNCTIONS: &[Function] = functions! {
    POST "create-database" Admin catalog::create, "[config]" "Creates a database and returns its configuration";
    POST "delete-database" Admin catalog::delete, "[config]" "Deletes a database if it exists";
    POST "database-exists" Reader catalog::exists, "[config]" "Returns whether a database exists";
    POST "connect" Reader catalog::connect, "[config]" "Returns a connection to a database";
    POST "release" Reader catalog::release, "[connection]" "Does nothing, because a connection has no state";
    POST "db" Reader catalog::db, "[connection]" "Returns the current database value";
    POST "transact" Writer transact::transact, "[connection tx-data] or [connection {:tx-data :tx-meta}]"
        "Commits a transaction and returns its report";
    GET "q" Reader query::q, "[query & inputs] or [{:query :args :offset :limit}]" "Runs a Datalog query";
    GET "query-stats" Reader query::stats, "[query & inputs] or [{:query :args :offset :limit}]"
        "Runs a Datalog query and returns its result and its plan";
    GET "pull" Reader entities::pull, "[db selector eid] or [db {:selector :eid}]" "Pulls one entity";
    GET "pull-many" Reader entities::pull_many, "[db selector eids] or [db {:selector :eid}]"
        "Pulls several entities";
    GET "entity" Reader entities::entity, "[db eid]" "Returns an entity with its attributes";
    GET "entity-db" Reader entities::entity_db, "[entity]" "Returns the database value of an entity";
    GET "datoms" Reader datoms::matching, "[db index & components] or [db {:index :components}]"
        "Returns the datoms of an index that begin with the components";
    GET "seek-datoms" Reader datoms::seek, "[db index & components] or [db {:index :components}]"
        "Returns the datoms of an index from the components to its end";
    GET "rseek-datoms" Reader datoms::reverse_seek, "[db index & components] or [db {:index :components}]"
        "Returns the datoms of an index from the components back to its start";
    GET "index-range" Reader datoms::range, "[db {:attrid :start :end}]"
        "Returns the datoms of an attribute with values in an inclusive range";
    GET "history" Reader views::history, "[db]" "Returns a view of all assertions and retractions";
    GET "as-of" Reader views::as_of, "[db time-point]" "Returns a view as of a transaction or an instant";
    GET "since" Reader views::since, "[db time-point]"
        "Returns a view of the facts added after a transaction or an instant";
    GET "schema" Reader schema::definitions, "[db]" "Returns the definitions of attributes and idents";
    GET "reverse-schema" Reader schema::by_property, "[db]" "Returns the attributes that have each property";
    GET "metrics" Reader schema::metrics, "[db]" "Returns datom counts";
    GET "commit-id" Reader views::commit_id, "[db]" "Returns the id of a database value";
    GET "parent-commit-ids" Reader views::parent_commit_ids, "[db]"
        "Returns a set with the id of the preceding database value";
};

impl Function {
    /// The function whose path ends in `name`.
    pub fn named(name: &str) -> Option<&'static Function> {
        FUNCTIONS.iter().find(|function| function.name == name)
    }
}

/// The error for a function that Datahike has and Annals does not.
pub fn unsupported(name: &str) -> Option<Error> {
    let hint = match name {
        "create-database-writer" | "delete-database-writer" | "transact-writer" | "transact!-writer" => {
            "a client with :writer reads Datahike's storage itself; use :remote-peer instead"
        }
        "load-entities" => "send the datoms with transact",
        "gc-storage" => "storage is collected automatically, or with 'annals gc'",
        "valid-at" | "valid-between" | "valid-during" | "valid-all" => {
            "store valid time in attributes, and select it in the query"
        }
        "branch" | "branches" | "branch-as-db" | "branch-history" | "delete-branch" | "force-branch"
        | "merge-db" | "merge" => "a database has one branch; 'annals fork' copies a database",
        "commit-as-db" => "keep the database value itself, or use as-of",
        "listen" | "unlisten" => "read the server-sent events of /v1/databases/NAME/changes",
        "with" | "db-with" => "use /v1/databases/NAME/speculate",
        "explain" => "use query-stats, or /v1/databases/NAME/explain",
        _ => return None,
    };
    Some(Error::new(Code::Unsupported, format!("Annals does not support Datahike's {name}")).hint(hint))
}
