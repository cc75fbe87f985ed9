//! The subject of a subscription, parsed. It holds no database value, so it can be bound to one after another.

use std::sync::{Arc, OnceLock};

use annals_db::Db;
use annals_edn::{Code, Dialect, Edn, Error, Node, read_one};
use annals_live::Subject;
use annals_query::ast::Input;
use annals_query::{Argument, Pattern, Prepared, Pull, Resources};
use annals_wire::v1;
use annals_wire::v1::query_input::Input as Given;
use annals_wire::v1::subscription::Subject as Asked;

use crate::Result;
use crate::queries::{self, entities, header, is_main, prepare, text_of};
use crate::queries::{PreparedQueries, check_pattern};
use crate::texts::{Texts, placed};

/// A query, a scope or a pull, with its inputs.
pub struct Statement {
    texts: Texts,
    kind: Kind,
    /// Set when it is first bound.
    header: OnceLock<Option<Box<v1::ResultHeader>>>,
}

enum Kind {
    Query(Template),
    Scope(Template, Option<Box<ScopePattern>>),
    /// The value of a lookup ref is converted for each evaluation, because its attribute may not exist yet.
    Pull(Arc<Pattern>, Vec<v1::EntityRef>),
}

/// The pattern of a scope. Its spans refer to its own text, and not to the query.
struct ScopePattern {
    parsed: Arc<Pattern>,
    texts: Texts,
}

struct Template {
    plans: Arc<PreparedQueries>,
    /// `None` for `$`
    inputs: Box<[Option<Edn>]>,
}

impl Statement {
    /// Parses `asked`. The schema of `db` gives the types of lookup refs, and `plans` the cache for a query's text.
    ///
    /// # Errors
    /// An error in its text or its inputs, with the position; `UNSUPPORTED` if an input is a database.
    pub fn parse(
        asked: Option<&Asked>,
        db: &Db,
        plans: impl FnOnce(&str) -> Arc<PreparedQueries>,
    ) -> Result<Statement> {
        let (texts, kind) = match asked.ok_or_else(no_subject)? {
            Asked::Query(v1::LiveQuery { query, inputs }) => {
                let (texts, template) = Template::parse(query, inputs, plans(query))?;
                (texts, Kind::Query(template))
            }
            Asked::Scope(v1::LiveScope { query, inputs, pattern }) => {
                let (texts, template) = Template::parse(query, inputs, plans(query))?;
                let pattern = (!pattern.is_empty()).then(|| ScopePattern::parse(pattern)).transpose()?;
                (texts, Kind::Scope(template, pattern.map(Box::new)))
            }
            Asked::Pull(v1::LivePull { pattern, entities: given }) => {
                let parsed = parse_pattern(pattern)?;
                let (_, texts) = entities(db, Texts::new("pattern", pattern), &[], given)?;
                (texts, Kind::Pull(parsed, given.clone()))
            }
        };
        Ok(Statement { texts, kind, header: OnceLock::new() })
    }

    /// What to evaluate, with `db` as `$`.
    ///
    /// # Errors
    /// An error in the query or an input, which [`Statement::located`] has yet to locate.
    pub fn bind(&self, db: Db, resources: Option<&Arc<Resources>>) -> Result<Subject> {
        let text = self.text();
        Ok(match &self.kind {
            Kind::Query(template) => {
                let (prepared, arguments) = template.bind(text, &db, resources)?;
                // A change of the schema could invalidate the types of the columns.
                self.header.get_or_init(|| Some(Box::new(header(text, &prepared.checked().query, |_| None))));
                Subject::Query(prepared, arguments)
            }
            Kind::Scope(template, pattern) => {
                let (prepared, arguments) = template.bind(text, &db, resources)?;
                let pattern = pattern.as_ref().map(|pattern| pattern.checked(&db)).transpose()?;
                self.header.get_or_init(|| None);
                Subject::Scope { prepared, arguments, db, pattern }
            }
            Kind::Pull(pattern, entities) => {
                check_pattern(&db, pattern, text)?;
                self.header.get_or_init(|| {
                    let columns = vec![v1::ColumnInfo { name: "entity".to_owned(), r#type: String::new() }];
                    let shape = v1::ResultShape::Collection.into();
                    Some(Box::new(v1::ResultHeader { shape, columns, ..Default::default() }))
                });
                let form = |(at, given)| Ok(placed(annals_wire::db::entity(&db, given)?, at));
                let forms = entities.iter().enumerate().map(form).collect::<Result<_>>()?;
                Subject::Pull(db, pattern.clone(), forms)
            }
        })
    }

    /// The query or the pull pattern.
    #[must_use]
    pub fn text(&self) -> &str {
        self.texts.main()
    }

    /// The shape and the columns, unless it is a scope or has never been bound.
    #[must_use]
    pub fn header(&self) -> Option<v1::ResultHeader> {
        self.header.get()?.as_deref().cloned()
    }

    /// Whether its query has ever been valid.
    #[must_use]
    pub fn was_prepared(&self) -> bool {
        self.header.get().is_some()
    }

    /// Converts the span of an error of the engine to a position in the request.
    #[must_use]
    pub fn located(&self, error: Error) -> Error {
        self.texts.told(error)
    }
}

impl ScopePattern {
    fn parse(text: &str) -> Result<ScopePattern> {
        Ok(ScopePattern { parsed: parse_pattern(text)?, texts: Texts::new("pattern", text) })
    }

    /// Checks it against the schema of `db`. The same error from an evaluation would be located in the query.
    fn checked(&self, db: &Db) -> Result<Arc<Pattern>> {
        Pull::new(db, &self.parsed).map_err(|error| self.texts.told(error))?;
        check_pattern(db, &self.parsed, self.texts.main()).map_err(|error| self.texts.told(error))?;
        Ok(self.parsed.clone())
    }
}

impl Template {
    fn parse(
        query: &str,
        given: &[v1::QueryInput],
        plans: Arc<PreparedQueries>,
    ) -> Result<(Texts, Template)> {
        let texts = Texts::new("query", query).and("argument", "inputs", given.iter().map(text_of));
        let (known, mut parsed) = (plans.newest(), None);
        let query = queries::with_inputs(&texts, known.as_deref(), &mut parsed)?;
        let (mut rest, mut inputs) = (given.iter().enumerate(), Vec::with_capacity(query.inputs.len()));
        for input in &query.inputs {
            if is_main(query, input) {
                inputs.push(None);
                continue;
            }
            let (at, one) = rest.next().ok_or_else(|| queries::too_few(query, given.len(), false))?;
            inputs.push(Some(form_of(input, at, one).map_err(|error| texts.told_of(&error, at))?));
        }
        match rest.next() {
            Some(_) => Err(queries::too_many(given.len())),
            None => Ok((texts, Template { plans, inputs: inputs.into() })),
        }
    }

    fn bind(
        &self,
        text: &str,
        db: &Db,
        resources: Option<&Arc<Resources>>,
    ) -> Result<(Arc<Prepared>, Vec<Argument>)> {
        let argument =
            |input: &Option<Edn>| input.clone().map_or_else(|| Argument::Db(db.clone()), Argument::Form);
        let mut arguments: Vec<Argument> = self.inputs.iter().map(argument).collect();
        Ok((prepare(text, Dialect::Native, &self.plans, resources, &mut arguments)?.0, arguments))
    }
}

fn form_of(input: &Input, at: usize, given: &v1::QueryInput) -> Result<Edn> {
    let second_database = || {
        Error::new(Code::Unsupported, "a subscription can read only the database of its stream")
            .hint("subscribe to each database separately, or pass the other data as a relation")
    };
    if let Some(Given::Database(_)) = given.input {
        return Err(second_database());
    }
    match queries::data(given, queries::is_column(input))? {
        Edn { node: Node::Tagged(tag, _), .. } if tag.as_str() == "annals/db" => Err(second_database()),
        form => queries::argument(input, at, given, form),
    }
}

fn parse_pattern(text: &str) -> Result<Arc<Pattern>> {
    let pattern = read_one(text).and_then(|form| Pattern::parse(&form));
    pattern.map(Arc::new).map_err(|error| Texts::new("pattern", text).told(error))
}

fn no_subject() -> Error {
    Error::new(
        Code::InvalidArgument,
        "the subscription is empty or of a kind that this server does not support",
    )
    .hint("set one of query, pull or scope")
}
