//! The details of each operation that are not in the table: its group, its response, and a request that works on
//! `annals dev --sample`.

use serde_json::{Value, json};

use crate::http::native::operations::{Action, Inspection, Operation, Read};

const QUERY: &str = "[:find ?title ?price :in $ ?year \
                     :where [?r :release/year ?year] [?r :release/title ?title] [?r :release/price ?price]]";

/// The details of one operation.
pub struct Details {
    pub tag: &'static str,
    /// The name of the schema of the JSON response.
    pub response: &'static str,
    /// The description of status 200.
    pub outcome: &'static str,
    /// The database of the example.
    pub database: &'static str,
    /// The parameters of the example, as an object.
    pub example: Value,
    /// The same parameters as an EDN map.
    pub edn_example: String,
}

impl Details {
    /// `None` for the pages, which are not part of the API.
    pub fn of(operation: &Operation) -> Option<Details> {
        let write = |outcome| {
            Details::new("Transactions", "Report", outcome).with(
                json!({ "data": [{ "label/name": "Night Owl" }] }),
                r#"{:data [{:label/name "Night Owl"}]}"#,
            )
        };
        let database = |response, outcome| Details::new("Databases", response, outcome);
        Some(match operation.action {
            Action::Index | Action::Page | Action::Asset => return None,
            Action::Read(read) => Details::of_read(read),
            Action::Inspect(inspection) => Details::of_inspection(inspection),
            Action::Transact => {
                Details { response: "CommitReport", ..write("The transaction is committed.") }
            }
            Action::Speculate => write("The report. Nothing was committed."),
            Action::Status => Details::new("Transactions", "TransactionStatus", "Whether it is committed."),
            Action::Changes => Details::new(
                "Transactions",
                "",
                "An endless stream with one event per transaction. Its id is the t, and its data is a `LogEntry`. An \
                 event named `problem` precedes a failure. Under a policy, an entry with `\"resync\": true` means that a \
                 copy of the data must be read again.",
            ),
            Action::List => database("Databases", "The databases."),
            Action::Describe => database("Database", "The database."),
            Action::Create => {
                Details { database: "scratch", ..database("CreatedDatabase", "It already existed.") }
                    .with(json!({ "schema_flexibility": "read" }), r#"{:schema-flexibility "read"}"#)
            }
            Action::Delete => {
                Details { database: "scratch", ..database("DeletedDatabase", "It no longer exists.") }
            }
            Action::WhoAmI => Details::new("Server", "Caller", "The caller."),
            Action::Document => Details::new("Server", "OpenApi", "This document."),
        })
    }

    fn of_inspection(inspection: Inspection) -> Details {
        let (response, outcome) = match inspection {
            Inspection::Status => ("Status", "The servers, also if no transactor is reachable."),
            Inspection::Queries => {
                ("RunningQueries", "The caller's own, and all of the databases that it administers.")
            }
            Inspection::Query => {
                ("RunningQueries", "The matching queries. There are none once they have ended.")
            }
            Inspection::Cancel => ("RunningQueries", "The queries and transactions that were cancelled."),
            Inspection::Statistics => {
                ("QueryStats", "The caller's own, and all of the databases that it administers.")
            }
        };
        Details::new("Server", response, outcome)
    }

    fn of_read(read: Read) -> Details {
        let of = |response| Details::new("Reads", response, "The result.");
        let query = |response| {
            of(response).with(
                json!({ "query": QUERY, "inputs": [2001] }),
                format!("{{:query {QUERY} :inputs [2001]}}"),
            )
        };
        let (entity, pattern) =
            (json!(["release/code", "BK-117"]), "[:release/title {:release/artists [:artist/name]}]");
        let edn_entity = r#":entity [:release/code "BK-117"]"#;
        match read {
            Read::Query => query("QueryResult"),
            Read::Explain => query("Plan"),
            Read::Pull => of("Entities").with(
                json!({ "pattern": pattern, "entity": entity }),
                format!("{{:pattern {pattern} {edn_entity}}}"),
            ),
            Read::Entity => of("Entities").with(json!({ "entity": entity }), format!("{{{edn_entity}}}")),
            Read::Datoms => of("Datoms").with(
                json!({ "index": "avet", "components": ["release/year", 2001] }),
                r#"{:index "avet" :components [:release/year 2001]}"#,
            ),
            Read::IndexPull => of("IndexPullResult").with(
                json!({ "index": "avet", "start": ["release/year", 2010], "pattern": pattern, "limit": 3 }),
                format!(r#"{{:index "avet" :start [:release/year 2010] :pattern {pattern} :limit 3}}"#),
            ),
            Read::Log => of("Log").with(json!({ "start": 2, "end": 3 }), "{:start 2 :end 3}"),
            Read::Stats => of("Stats"),
        }
    }

    fn new(tag: &'static str, response: &'static str, outcome: &'static str) -> Details {
        Details {
            tag,
            response,
            outcome,
            database: "sample",
            example: json!({}),
            edn_example: "{}".to_owned(),
        }
    }

    fn with(self, example: Value, edn_example: impl Into<String>) -> Details {
        Details { example, edn_example: edn_example.into(), ..self }
    }
}
