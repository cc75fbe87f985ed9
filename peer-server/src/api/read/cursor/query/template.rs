//! A query with its inputs but without its database, so that a subscription can run it on one value after another.

use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Node, read_one};
use annals_peer::db::Db;
use annals_peer::query::{Argument, Prepared, PreparedCell, Resources};
use annals_wire::v1;
use annals_wire::v1::query_input::Input;

use super::{Ask, ask, header, prepare};
use crate::Result;
use crate::api::Api;
use crate::api::read::cursor::Page;
use crate::api::read::cursor::places::Texts;
use crate::api::read::request::{Options, Resolver};

/// The memory of a prepared query and its plans, for each byte of its text.
const PREPARED_BYTES_PER_BYTE: usize = 128;

/// A query and its inputs. It holds no database value.
pub(crate) struct Template {
    texts: Texts,
    plans: Arc<PreparedCell>,
    resources: Option<Arc<Resources>>,
    /// `None` for `$`
    inputs: Box<[Option<Edn>]>,
    /// The estimated memory of the prepared query, if no other template had kept it alive.
    pub(crate) prepared_bytes: usize,
}

impl Template {
    /// Resolves the inputs of `request`.
    ///
    /// # Errors
    /// As [`ask`]; `UNSUPPORTED` if an input is a database.
    pub(crate) async fn of(
        api: &Api,
        resolver: &mut Resolver<'_>,
        request: &v1::QueryRequest,
    ) -> Result<Template> {
        if request.inputs.iter().any(is_database) {
            return Err(Error::new(
                Code::Unsupported,
                "a subscription can read only the database of its stream",
            )
            .hint("subscribe to each database separately, or pass the other data as a relation"));
        }
        let window = Page { skip: 0, limit: None, lead: None };
        let Ask { texts, plans, resources, arguments, .. } =
            ask(request, &Options::of(None)?, window, resolver, (&api.plans, api.limits)).await?;
        let form = |argument| if let Argument::Form(form) = argument { Some(form) } else { None };
        let inputs: Box<[Option<Edn>]> = arguments.into_iter().map(form).collect();
        // The other reference is that of the cache.
        let is_first = Arc::strong_count(&plans) <= 2;
        let prepared_bytes = if is_first { request.query.len() * PREPARED_BYTES_PER_BYTE } else { 0 };
        Ok(Template { texts, plans, resources, inputs, prepared_bytes })
    }

    pub(crate) fn texts(&self) -> &Texts {
        &self.texts
    }

    /// The prepared query and its arguments, with `db` as `$`.
    ///
    /// # Errors
    /// An error in the query or an input. Its span is not yet relative to its text.
    pub(crate) fn bind(&self, db: &Db) -> Result<(Arc<Prepared>, Vec<Argument>)> {
        let argument =
            |input: &Option<Edn>| input.clone().map_or_else(|| Argument::Db(db.clone()), Argument::Form);
        let mut arguments: Vec<Argument> = self.inputs.iter().map(argument).collect();
        let (prepared, _) = prepare(self.texts.main(), &self.plans, self.resources.as_ref(), &mut arguments)?;
        Ok((prepared, arguments))
    }

    /// The shape and the columns of the result. They have no types, which a change of the schema could invalidate.
    pub(crate) fn header(&self, prepared: &Prepared) -> v1::ResultHeader {
        header(self.texts.main(), &prepared.checked().query, |_| None)
    }
}

fn is_database(input: &v1::QueryInput) -> bool {
    let is_tagged = |form: Edn| matches!(&form.node, Node::Tagged(tag, _) if tag.as_str() == "annals/db");
    match &input.input {
        Some(Input::Edn(text)) => read_one(text).is_ok_and(is_tagged),
        other => matches!(other, Some(Input::Database(_))),
    }
}
