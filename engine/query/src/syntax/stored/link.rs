//! Links stored functions into queries before parsing: `[(my/f ?x) ?y]` becomes `[(q '[…] $ ?x) ?y]`.
//!
//! A stored aggregate in `:find`, such as `(my/spread ?x)`, becomes `(annals/aggregate [query rules name] ?x)`.
//!
//! Built-in names are never looked up, so they have the same meaning in every database. Forms keep their spans.

use annals_db::{Db, Function as Stored, Keyword};
use annals_edn::{Code, Edn, Error, Node, Symbol, read_one};

use super::body::{Body, FunctionKind};
use super::renames::following_renames;
use crate::functions::{Aggregate, Function};
use crate::syntax::parse::expressions::nested_positions;
use crate::syntax::parse::order::is_sort_option;
use crate::syntax::parse::{STORED_AGGREGATE, called, parse_inputs, variable};
use crate::values::argument::Argument;

/// A query with its calls of stored functions expanded.
pub(crate) struct Linked {
    pub(crate) query: Edn,
    /// the functions found, each with the index of the database argument that defines it
    pub(crate) found: Vec<(usize, Stored)>,
    /// the query of each of them, as it appears in `query` or the rules
    pub(crate) bodies: Vec<Edn>,
    /// a name is the ident of an entity without a function, which another database may have defined
    pub(crate) depends_on_facts: bool,
}

impl Linked {
    /// Whether the functions are unchanged.
    pub(crate) fn still_holds(found: &[(usize, Stored)], args: &[Argument]) -> bool {
        found.iter().all(|(at, stored)| match args.get(*at) {
            Some(Argument::Db(db)) => {
                Stored::find(db, &stored.name).is_ok_and(|now| now.as_ref() == Some(stored))
            }
            _ => false,
        })
    }
}

/// Expands the stored function calls in `query`, and in `rules` in place. Nothing is copied if there are none.
///
/// # Errors
/// `INVALID_FUNCTION`, `NOT_A_DATA_FUNCTION`, `ARGS_MISMATCH`, and store errors.
pub(crate) fn link(query: &Edn, rules: &mut Option<Edn>, args: &[Argument]) -> Result<Option<Linked>, Error> {
    if !calls_unknown(query) && !rules.as_ref().is_some_and(calls_unknown) {
        return Ok(None);
    }
    let Some((at, db)) = default_database(query, args)? else { return Ok(None) };
    let mut linker = Linker { db, at, found: Vec::new(), bodies: Vec::new(), depends_on_facts: false };
    let query = linker.form(query)?;
    if let Some(form) = rules {
        *form = linker.form(form)?;
    }
    let Linker { found, bodies, depends_on_facts, .. } = linker;
    Ok(Some(Linked { query, found, bodies, depends_on_facts }))
}

/// The database `$`. A history view has several versions of a function, so none can be called on it.
fn default_database<'a>(query: &Edn, args: &'a [Argument]) -> Result<Option<(usize, &'a Db)>, Error> {
    let parsed = parse_inputs(query)?;
    let Some(source) = parsed.sources.iter().find(|source| source.name.as_str() == "$") else {
        return Ok(None);
    };
    Ok(match args.get(source.input) {
        Some(Argument::Db(db)) if !db.view().history => Some((source.input, db)),
        _ => None,
    })
}

/// The name and arguments of a call to a namespaced function that is not built in.
fn unknown_call(form: &Edn) -> Option<(&Symbol, &[Edn])> {
    let (head, args) = called(form)?.split_first()?;
    let name = head.as_symbol().filter(|_| variable(head).is_none())?;
    name.namespace()?;
    match Function::resolve(name, args.len()) {
        Err(error) if error.code() == Code::UnknownFunction => Some((name, args)),
        _ => None,
    }
}

/// The call that a clause starts with. In a query that was passed as a value, all brackets are square.
fn call_of(clause: &Edn) -> Option<&Edn> {
    match &clause.node {
        Node::Vector(items) => items.first().filter(|first| called(first).is_some()),
        _ => None,
    }
}

/// Whether some clause in `form` calls a function that is not built in, by a name with a namespace.
pub(crate) fn calls_unknown(form: &Edn) -> bool {
    if call_of(form).is_some_and(|call| unknown_call(call).is_some() || nests_unknown(call)) {
        return true;
    }
    if columns(form).iter().any(finds_unknown) {
        return true;
    }
    match &form.node {
        Node::Vector(items) | Node::List(items) => items.iter().any(calls_unknown),
        Node::Map(entries) => entries.iter().any(|(_, value)| calls_unknown(value)),
        _ => false,
    }
}

/// Whether a call that is nested in `call` is of such a function.
fn nests_unknown(call: &Edn) -> bool {
    let items = call.as_seq().unwrap_or_default();
    nested_positions(call)
        .into_iter()
        .any(|at| unknown_call(&items[at]).is_some() || nests_unknown(&items[at]))
}

/// The `:find` elements of a query in vector form, or of a map that may be a query.
fn columns(form: &Edn) -> &[Edn] {
    match &form.node {
        Node::Vector(items) if is_section(items.first(), "find") => {
            let rest = &items[1..];
            &rest[..rest.iter().take_while(|item| item.as_keyword().is_none()).count()]
        }
        Node::Map(_) => form.get("find").and_then(Edn::as_seq).unwrap_or_default(),
        _ => &[],
    }
}

fn is_section(form: Option<&Edn>, name: &str) -> bool {
    form.and_then(Edn::as_keyword).is_some_and(|keyword| keyword.as_str() == name)
}

/// Whether a column is or contains an aggregate that is not built in.
fn finds_unknown(column: &Edn) -> bool {
    let within =
        |column: &Edn| matches!(&column.node, Node::Vector(items) if items.iter().any(finds_unknown));
    unknown_aggregate(column).is_some() || nests_unknown(column) || within(column)
}

/// The name and the variable of an aggregate that is not built in.
fn unknown_aggregate(column: &Edn) -> Option<(&Symbol, &Edn)> {
    let [head, arg] = called(column)? else { return None };
    let name =
        head.as_symbol().filter(|name| name.namespace().is_some() && name.as_str() != STORED_AGGREGATE)?;
    match Aggregate::resolve(name, None) {
        Err(error) if error.code() == Code::InvalidAggregate => Some((name, arg)),
        _ => None,
    }
}

struct Linker<'a> {
    db: &'a Db,
    at: usize,
    found: Vec<(usize, Stored)>,
    bodies: Vec<Edn>,
    depends_on_facts: bool,
}

impl Linker<'_> {
    fn form(&mut self, form: &Edn) -> Result<Edn, Error> {
        let node = match &form.node {
            Node::Vector(items) if is_section(items.first(), "find") => Node::Vector(self.query(items)?),
            Node::Vector(items) => {
                let mut all = items.iter().map(|item| self.form(item)).collect::<Result<Vec<_>, _>>()?;
                if call_of(form).is_some() {
                    self.call(&mut all[0])?;
                }
                Node::Vector(all)
            }
            Node::List(items) => {
                Node::List(items.iter().map(|item| self.form(item)).collect::<Result<_, _>>()?)
            }
            Node::Map(entries) => {
                let entry = |(key, value): &(Edn, Edn)| {
                    let linked = match key.as_keyword().map(|key| key.as_str()) {
                        Some("find") => self.operands(value).and_then(|value| self.column(&value))?,
                        Some("order-by") => self.operands(value)?,
                        _ => self.form(value)?,
                    };
                    Ok((key.clone(), linked))
                };
                Node::Map(entries.iter().map(entry).collect::<Result<_, Error>>()?)
            }
            other => other.clone(),
        };
        Ok(Edn { node, span: form.span })
    }

    /// Links `call` and the calls that are nested in it.
    fn call(&mut self, call: &mut Edn) -> Result<(), Error> {
        self.nested_calls(call)?;
        if let Some((name, args)) = unknown_call(call)
            && let Some(spelled) = self.spell(name, args).map_err(|error| error.at(call.span))?
        {
            call.node = spelled;
        }
        Ok(())
    }

    fn nested_calls(&mut self, call: &mut Edn) -> Result<(), Error> {
        let positions = nested_positions(call);
        let (Node::List(items) | Node::Vector(items)) = &mut call.node else { return Ok(()) };
        positions.into_iter().try_for_each(|at| self.call(&mut items[at]))
    }

    /// Links the operand of an aggregate, or those of several in brackets.
    fn operands(&mut self, form: &Edn) -> Result<Edn, Error> {
        let mut linked = form.clone();
        match &mut linked.node {
            Node::Vector(items) if called(form).is_none() => {
                *items = items.iter().map(|item| self.operands(item)).collect::<Result<_, _>>()?;
            }
            _ => self.nested_calls(&mut linked)?,
        }
        Ok(linked)
    }

    /// Links a query in vector form, section by section.
    fn query(&mut self, items: &[Edn]) -> Result<Vec<Edn>, Error> {
        let mut section = "";
        let mut linked = Vec::with_capacity(items.len());
        for item in items {
            if let Some(keyword) = item.as_keyword().filter(|keyword| !is_sort_option(keyword.as_str())) {
                section = keyword.as_str();
            }
            linked.push(match section {
                "find" => self.operands(item).and_then(|item| self.column(&item))?,
                "order-by" => self.operands(item)?,
                _ => self.form(item)?,
            });
        }
        Ok(linked)
    }

    /// Links a column of `:find`, or several in brackets.
    fn column(&mut self, form: &Edn) -> Result<Edn, Error> {
        let Some((name, arg)) = unknown_aggregate(form) else {
            let Node::Vector(items) = &form.node else { return Ok(form.clone()) };
            let columns = items.iter().map(|item| self.column(item)).collect::<Result<_, _>>()?;
            return Ok(Edn { node: Node::Vector(columns), span: form.span });
        };
        let refused = |error: Error| error.at(form.span);
        let Some((stored, body)) = self.stored(name, std::slice::from_ref(arg)).map_err(refused)? else {
            return Ok(form.clone());
        };
        let ask =
            body.ask.as_ref().filter(|ask| matches!(body.kind, FunctionKind::Query) && ask.takes_all(1));
        let Some(ask) = ask else {
            let message = format!("{} is not an aggregate", stored.name);
            return Err(Error::new(Code::InvalidAggregate, message)
                .at(form.span)
                .with("aggregate", name)
                .hint("use a query function that takes one collection: {:params [[?x ...]] :find …}"));
        };
        let rules = ask.rules().cloned().unwrap_or_else(Edn::nil);
        let spelled = Edn::vector(vec![ask.query.clone(), rules, Edn::new(Node::Symbol(name.clone()))]);
        let call = vec![Edn::symbol(STORED_AGGREGATE), spelled, arg.clone()];
        self.find(&stored, &ask.query);
        Ok(Edn { node: Node::List(call), span: form.span })
    }

    /// Finds the stored function `name`, compiles its body and checks its arity.
    fn stored(&mut self, name: &Symbol, args: &[Edn]) -> Result<Option<(Stored, Body)>, Error> {
        let ident = Keyword::new(name.shared().clone());
        let Some(stored) = Stored::find(self.db, &ident)? else {
            self.depends_on_facts |= self.db.schema().entid(&ident).is_some();
            return Ok(None);
        };
        let body = Body::parse(&following_renames(&read_one(&stored.body)?, self.db.schema()))?;
        super::body::check_arity(&ident, &body, args.len())?;
        if body.names_states {
            let message = format!("{ident} reads $before or $after, so only a policy can call it");
            return Err(Error::new(Code::NotADataFunction, message)
                .with("function", &ident)
                .hint("name the predicate in the policy itself, or move its clauses into the caller"));
        }
        Ok(Some((stored, body)))
    }

    /// Records a function that the query depends on.
    fn find(&mut self, stored: &Stored, query: &Edn) {
        if !self.found.iter().any(|(_, known)| known == stored) {
            self.found.push((self.at, stored.clone()));
            self.bodies.push(query.clone());
        }
    }

    /// Expands a call to `(q (quote query) $ rules args…)`; `None` if no function has the name.
    fn spell(&mut self, name: &Symbol, args: &[Edn]) -> Result<Option<Node>, Error> {
        let Some((stored, body)) = self.stored(name, args)? else { return Ok(None) };
        let ident = &stored.name;
        let Some(ask) = body.ask.as_ref().filter(|_| !matches!(body.kind, FunctionKind::Transaction(_)))
        else {
            let message = format!("{ident} is a transaction function, which queries cannot call");
            return Err(Error::new(Code::NotADataFunction, message).with("function", ident));
        };
        let quoted = Edn::list(vec![Edn::symbol("quote"), ask.query.clone()]);
        let mut call = vec![Edn::symbol("q"), quoted, Edn::symbol("$")];
        call.extend(ask.arguments(args));
        self.find(&stored, &ask.query);
        Ok(Some(Node::List(call)))
    }
}
