//! The grammar of a function body: a map with keyword keys. Each part is validated as far as possible without
//! arguments.

use annals_db::Db;
use annals_edn::counted;
use annals_edn::suggest::nearest;
use annals_edn::{Code, Edn, Error, Keyword, Node, Symbol};

use super::ask::BodyQuery;
use super::predicate::without_states;
use super::template::variables;
use super::updates::{DataFlow, TemplateUpdate, is_list_binding, with_positions};
use crate::syntax::parse::expressions::flatten;
use crate::syntax::parse::{is_blank, variable};

const KEYS: [&str; 11] =
    ["lang", "params", "rules", "require", "where", "tx", "new", "else", "find", "with", "doc"];

/// A compiled body.
pub(crate) struct Body {
    pub(crate) params: Vec<FunctionParam>,
    pub(crate) require: Vec<Requirement>,
    /// the query of `:where`, if the body needs one
    pub(crate) ask: Option<BodyQuery>,
    pub(crate) kind: FunctionKind,
    /// `:where` as written
    pub(crate) clauses: Vec<Edn>,
    /// whether it is a predicate that names `$before` or `$after`; `ask` reads `$` instead
    pub(crate) names_states: bool,
}

/// The kind of a stored function.
pub(crate) enum FunctionKind {
    Transaction(TransactionTemplate),
    Query,
    Predicate,
}

/// The parts that only transaction functions have.
pub(crate) struct TransactionTemplate {
    pub(crate) forms: Vec<Edn>,
    /// the template variables that the query binds, in column order
    pub(crate) row: Vec<Symbol>,
    /// by ascending form; the query may have further columns for them
    pub(crate) updates: Vec<TemplateUpdate>,
    pub(crate) new: Vec<Symbol>,
    pub(crate) otherwise: Option<DefaultAnswer>,
}

/// The alternative to the template if the query has no rows.
pub(crate) enum DefaultAnswer {
    Forms(Vec<Edn>),
    Refuse(Refusal),
}

pub(crate) struct Requirement {
    pub(crate) ask: BodyQuery,
    pub(crate) refusal: Refusal,
}

/// The error that a function reports when it rejects a transaction.
pub(crate) struct Refusal {
    pub(crate) message: Option<String>,
    pub(crate) conflict: bool,
}

/// One parameter.
pub(crate) struct FunctionParam {
    pub(crate) number: usize,
    pub(crate) form: Edn,
    pub(crate) vars: Vec<Symbol>,
    /// the variable, if the parameter is a single variable
    pub(crate) scalar: Option<Symbol>,
    /// if it binds the elements of a list, a variable that a query can use for the position of each
    pub(crate) position: Option<Symbol>,
}

impl Body {
    /// Compiles `form`.
    ///
    /// # Errors
    /// `INVALID_FUNCTION`, naming the part.
    pub(crate) fn parse(form: &Edn) -> Result<Body, Error> {
        if let Some(("db/fn", _)) = form.as_tagged() {
            let message = "the function is JVM code, which Annals stores but cannot run";
            return Err(Error::new(Code::NotADataFunction, message)
                .hint("rewrite it as data (see docs/functions.md) and transact it under the same ident"));
        }
        let form = form.clone().without_spans();
        let parts = BodyEntries::of(&form)?;
        parts.check_language()?;
        let params = params(&parts)?;
        let rules = parts.vector("rules")?.map(|rules| Edn::vector(rules.to_vec()));
        let clauses = parts.vector("where")?.map(|clauses| Edn::vector(clauses.to_vec()));
        let (rules, clauses) = (rules.as_ref(), clauses.as_ref());
        let mut kind = kind(&parts, &params, clauses.is_some())?;
        let plain = clauses.filter(|_| matches!(kind, FunctionKind::Predicate)).map(without_states);
        let names_states = plain.is_some() && plain.as_ref() != clauses;
        let ask = match &mut kind {
            FunctionKind::Transaction(made) => {
                let written = &flat_clauses(clauses.and_then(Edn::as_seq).unwrap_or_default())?;
                let mut columns = made.row.clone();
                made.updates = DataFlow::new(&params, written, rules).updates(&made.forms, &mut columns);
                let clauses = clauses.map(|_| with_positions(written, &columns));
                let asks = clauses.is_some() || !columns.is_empty();
                asks.then(|| BodyQuery::rows_of(&columns, &params, rules, clauses.as_ref()))
            }
            FunctionKind::Query => {
                let entry = |key: &str| Some((Edn::keyword(key), parts.get(key)?.clone()));
                let entries = ["find", "with"].into_iter().filter_map(entry).collect();
                Some(BodyQuery::new(entries, &params, rules, clauses))
            }
            FunctionKind::Predicate => Some(BodyQuery::whether(&params, rules, plain.as_ref())),
        };
        let requirement = |form: &Edn| requirement(form, &params, rules);
        let require = parts.vector("require")?.unwrap_or_default();
        let require = require.iter().map(requirement).collect::<Result<_, _>>()?;
        let clauses = parts.vector("where")?.unwrap_or_default().to_vec();
        Ok(Body { params, require, ask, kind, clauses, names_states })
    }

    /// Checks the queries against the schema of `db`. Unknown attributes are reported only at run time, because they
    /// may be defined later.
    ///
    /// # Errors
    /// `INVALID_FUNCTION`, naming the part and what is wrong with it.
    pub(crate) fn verify(&self, db: &Db) -> Result<(), Error> {
        for (part, ask) in self.queries() {
            ask.verify(db.schema()).map_err(|error| invalid_query(part, &error))?;
        }
        Ok(())
    }

    /// The variables of the parameters that `query` does not mention, if it is a predicate or a query function. The template
    /// of a transaction function can use them instead.
    pub(crate) fn unused_parameters(&self, query: &BodyQuery) -> Vec<Symbol> {
        if matches!(self.kind, FunctionKind::Transaction(_)) {
            return Vec::new();
        }
        let is_unused = |param: &&FunctionParam| query.params.iter().all(|(used, _)| *used != param.number);
        self.params.iter().filter(is_unused).flat_map(|param| param.vars.clone()).collect()
    }

    /// Its queries, each with the part that it comes from.
    pub(crate) fn queries(&self) -> impl Iterator<Item = (&'static str, &BodyQuery)> {
        let requirements = self.require.iter().map(|requirement| (":require", &requirement.ask));
        self.ask.iter().map(|ask| (":where", ask)).chain(requirements)
    }
}

/// `clauses` with a clause for each nested call, so that the analysis of updates follows values through them.
fn flat_clauses(clauses: &[Edn]) -> Result<Vec<Edn>, Error> {
    let mut flat = Vec::with_capacity(clauses.len());
    for (index, clause) in clauses.iter().enumerate() {
        let flattened = flatten(clause, &format_args!("clause-{index}"));
        let flattened = flattened.map_err(|error| invalid_query(":where", &error))?;
        flat.extend(flattened.unwrap_or_else(|| vec![clause.clone()]));
    }
    Ok(flat)
}

/// The error for a part whose query has `error`.
pub(crate) fn invalid_query(part: &str, error: &Error) -> Error {
    let invalid = invalid(part, error.message()).with("error", error.code().as_str());
    match error.hint_text() {
        Some(hint) => invalid.hint(hint),
        None => invalid,
    }
}

fn invalid(part: &str, what: &str) -> Error {
    Error::new(Code::InvalidFunction, format!("invalid stored function: {part}: {what}")).with("part", part)
}

/// The entries of a map.
struct BodyEntries<'a> {
    map: &'a Edn,
}

impl<'a> BodyEntries<'a> {
    fn of(form: &'a Edn) -> Result<BodyEntries<'a>, Error> {
        let Node::Map(entries) = &form.node else {
            return Err(invalid("body", "expected a map"));
        };
        for (key, _) in entries {
            let name = key.as_keyword().map_or("", |name| name.as_str());
            if !KEYS.contains(&name) {
                let error = invalid(&key.to_string(), "unknown key");
                return Err(match nearest(name, KEYS.into_iter()) {
                    Some(near) => error.hint(format!("did you mean :{near}?")),
                    None => error.hint(format!("valid keys are :{}", KEYS.join(" :"))),
                });
            }
        }
        Ok(BodyEntries { map: form })
    }

    fn get(&self, name: &str) -> Option<&'a Edn> {
        self.map.get(name)
    }

    fn vector(&self, name: &str) -> Result<Option<&'a [Edn]>, Error> {
        match self.get(name).map(|form| &form.node) {
            None => Ok(None),
            Some(Node::Vector(items) | Node::List(items)) => Ok(Some(items)),
            Some(_) => Err(invalid(&format!(":{name}"), "expected a vector")),
        }
    }

    fn check_language(&self) -> Result<(), Error> {
        match self.get("lang").map(|form| form.as_keyword().map_or("", |name| name.as_str())) {
            None | Some("datalog") => Ok(()),
            Some(_) => {
                Err(invalid(":lang", "only :datalog is supported").with("error", Code::Unsupported.as_str()))
            }
        }
    }
}

fn params(parts: &BodyEntries<'_>) -> Result<Vec<FunctionParam>, Error> {
    let mut params: Vec<FunctionParam> = Vec::new();
    for (number, form) in parts.vector("params")?.unwrap_or_default().iter().enumerate() {
        let mut vars = Vec::new();
        variables(form, &mut vars);
        if vars.is_empty() && !is_blank(form) {
            return Err(invalid(":params", &format!("{form} does not bind a variable"))
                .hint("use ?x, _, [?x ?y], [?x ...] or [[?x ?y]] as a parameter"));
        }
        if let Some(twice) = vars.iter().find(|name| params.iter().any(|param| param.vars.contains(name))) {
            return Err(invalid(":params", &format!("duplicate parameter {twice}")));
        }
        let scalar = variable(form).cloned();
        let position = is_list_binding(form).then(|| Symbol::new(format!("?annals/position-{number}")));
        params.push(FunctionParam { number, form: form.clone(), vars, scalar, position });
    }
    Ok(params)
}

fn kind(parts: &BodyEntries<'_>, params: &[FunctionParam], asks: bool) -> Result<FunctionKind, Error> {
    let Some(forms) = parts.vector("tx")? else {
        let only = ["new", "else", "require"].into_iter().find(|name| parts.get(name).is_some());
        return match (only, parts.get("find")) {
            (Some(name), _) => {
                Err(invalid(&format!(":{name}"), "allowed only in a transaction function, which has :tx"))
            }
            (None, Some(_)) => Ok(FunctionKind::Query),
            (None, None) if asks => Ok(FunctionKind::Predicate),
            (None, None) => Err(invalid("body", "one of :tx, :find or :where is required")),
        };
    };
    if parts.get("find").is_some() {
        return Err(invalid(":find", "not allowed in a transaction function, which returns its :tx"));
    }
    let new = new_variables(parts, params)?;
    let mut used = Vec::new();
    forms.iter().for_each(|form| variables(form, &mut used));
    let is_scalar = |name: &Symbol| params.iter().any(|param| param.scalar.as_ref() == Some(name));
    let is_param = |name: &Symbol| params.iter().any(|param| param.vars.contains(name));
    let row: Vec<Symbol> = used.into_iter().filter(|name| !is_scalar(name) && !new.contains(name)).collect();
    if let Some(unbound) = row.iter().find(|name| !asks && !is_param(name)) {
        return Err(invalid(":tx", &format!("unbound variable {unbound}")));
    }
    let otherwise = parts.get("else").map(otherwise).transpose()?;
    if let Some(DefaultAnswer::Forms(forms)) = &otherwise {
        let mut used = Vec::new();
        forms.iter().for_each(|form| variables(form, &mut used));
        if let Some(unbound) = used.iter().find(|name| !is_scalar(name) && !new.contains(name)) {
            return Err(invalid(
                ":else",
                &format!("{unbound} is not a scalar parameter, so it is unbound when no row matches"),
            ));
        }
    }
    let template = TransactionTemplate { forms: forms.to_vec(), row, updates: Vec::new(), new, otherwise };
    Ok(FunctionKind::Transaction(template))
}

fn new_variables(parts: &BodyEntries<'_>, params: &[FunctionParam]) -> Result<Vec<Symbol>, Error> {
    let mut new: Vec<Symbol> = Vec::new();
    for form in parts.vector("new")?.unwrap_or_default() {
        let name = variable(form).ok_or_else(|| invalid(":new", &format!("{form} is not a variable")))?;
        if new.contains(name) || params.iter().any(|param| param.vars.contains(name)) {
            return Err(invalid(":new", &format!("{name} is already in use")));
        }
        new.push(name.clone());
    }
    Ok(new)
}

fn otherwise(form: &Edn) -> Result<DefaultAnswer, Error> {
    match &form.node {
        Node::Vector(forms) | Node::List(forms) => Ok(DefaultAnswer::Forms(forms.clone())),
        Node::Map(_) => Ok(DefaultAnswer::Refuse(refusal(":else", form, &[])?)),
        _ => Err(invalid(":else", "expected a vector of forms or a map with a :message")),
    }
}

fn requirement(form: &Edn, params: &[FunctionParam], rules: Option<&Edn>) -> Result<Requirement, Error> {
    let refusal = refusal(":require", form, &["where"])?;
    match form.get("where").filter(|clauses| clauses.as_seq().is_some_and(|clauses| !clauses.is_empty())) {
        Some(clauses) => Ok(Requirement { ask: BodyQuery::whether(params, rules, Some(clauses)), refusal }),
        None => Err(invalid(":require", "missing :where")),
    }
}

/// Parses `{:message text :category :incorrect|:conflict}`, also allowing the keys in `also`.
fn refusal(part: &str, form: &Edn, also: &[&str]) -> Result<Refusal, Error> {
    let Node::Map(entries) = &form.node else {
        return Err(invalid(part, &format!("expected a map, found {form}")));
    };
    let mut refusal = Refusal { message: None, conflict: false };
    for (key, value) in entries {
        match (key.as_keyword().map_or("", |name| name.as_str()), &value.node) {
            ("message", Node::Str(text)) => refusal.message = Some(text.to_string()),
            ("category", Node::Keyword(name)) if name.as_str() == "conflict" => refusal.conflict = true,
            ("category", Node::Keyword(name)) if name.as_str() == "incorrect" => {}
            (other, _) if also.contains(&other) => {}
            _ => {
                return Err(invalid(part, &format!("invalid entry {key} {value}"))
                    .hint("use :message with a string, and :category with :incorrect or :conflict"));
            }
        }
    }
    Ok(refusal)
}

/// # Errors
/// `ARGS_MISMATCH` for another number of arguments than `body` takes.
pub(crate) fn check_arity(name: &Keyword, body: &Body, given: usize) -> Result<(), Error> {
    let takes = body.params.len();
    if takes == given {
        return Ok(());
    }
    let message = format!("{name} takes {}, not {given}", counted(takes, "argument"));
    let params: Vec<String> = body.params.iter().map(|param| param.form.to_string()).collect();
    Err(Error::new(Code::ArgsMismatch, message)
        .with("function", name)
        .hint(format!("its parameters are [{}]", params.join(" "))))
}
