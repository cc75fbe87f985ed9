//! Finds the values that a template computes from an old value of the same attribute, such as a balance or a counter.
//!
//! If two rows compute one of them for the same entity, their equal writes would merge. This module only describes what
//! tells such rows apart. The transaction decides whether they collide.

mod positions;
mod recipients;
mod routes;

use annals_edn::{Edn, Keyword, Node, Symbol};

use super::body::FunctionParam;
use super::link::calls_unknown;
use super::template::variables;
use crate::syntax::parse::{is_blank, variable};
use positions::position_variable;
pub(super) use positions::with_positions;
pub(crate) use recipients::Recipient;
pub(crate) use routes::Route;

/// A computed value in one form of a template. Variables are columns of the rows of the function's query.
pub(crate) struct TemplateUpdate {
    /// the index of the form
    pub(crate) form: usize,
    /// `None` if it is known only at run time
    pub(crate) attribute: Option<Keyword>,
    pub(crate) value: usize,
    /// the entities that have the old value
    pub(crate) holders: Vec<usize>,
    /// where the other operands come from: their entities, and their positions in the lists among the arguments
    pub(crate) sources: Vec<usize>,
    /// how the query arrives at the holders
    pub(crate) routes: Vec<Route>,
    /// the indexes of the updates that share an operand or the attribute with this one, as a debit does with its credits
    pub(crate) counterparts: Vec<usize>,
    /// the entities to which other forms pass one of the operands, and their positions in lists
    pub(crate) recipients: Vec<Recipient>,
}

/// The clauses of a `:where`, by what they bind.
pub(super) struct DataFlow<'a> {
    params: &'a [FunctionParam],
    lookups: Vec<Lookup<'a>>,
    derivations: Vec<Derivation>,
    /// the entities of the patterns that have a constant value
    selected: Vec<&'a Symbol>,
}

/// A pattern or a `get-else` that binds a value.
struct Lookup<'a> {
    entity: Option<&'a Symbol>,
    attribute: Option<&'a Keyword>,
    value: &'a Symbol,
}

/// Any other clause that binds variables.
struct Derivation {
    inputs: Vec<Symbol>,
    outputs: Vec<Symbol>,
    /// the outputs that tell its rows apart, if it can return several
    distinguishing: Vec<Symbol>,
    /// a variable that the query can use for the position of a row, if the rows are the elements of a list
    position: Option<Symbol>,
    /// its arguments that are numbers
    numbers: Vec<Edn>,
    /// whether it is a subquery that adds up or counts its rows
    is_sum: bool,
    /// a superset of the attributes that it reads, in which `None` stands for all
    attributes: Vec<Option<Keyword>>,
}

/// What one variable is computed from.
#[derive(Default)]
struct Operands<'a> {
    visited: Vec<&'a Symbol>,
    lookups: Vec<&'a Lookup<'a>>,
    /// the attributes that derivations may read
    attributes: Vec<Option<Keyword>>,
    /// the entities that those derivations are asked about
    subjects: Vec<&'a Symbol>,
    sources: Vec<&'a Symbol>,
}

impl TemplateUpdate {
    fn new(form: usize, attribute: Option<Keyword>, value: usize) -> TemplateUpdate {
        let (holders, sources) = (Vec::new(), Vec::new());
        TemplateUpdate {
            form,
            attribute,
            value,
            holders,
            sources,
            routes: Vec::new(),
            counterparts: Vec::new(),
            recipients: Vec::new(),
        }
    }
}

impl<'a> DataFlow<'a> {
    pub(super) fn new(params: &'a [FunctionParam], clauses: &'a [Edn], rules: Option<&Edn>) -> DataFlow<'a> {
        let mut flow =
            DataFlow { params, lookups: Vec::new(), derivations: Vec::new(), selected: Vec::new() };
        let mut compound = Vec::new();
        for (index, clause) in clauses.iter().enumerate() {
            match clause.as_seq().unwrap_or_default() {
                [call, binding] if call.as_seq().is_some() && is_call(call) => {
                    flow.add_call(call, binding, position_variable(index, clause), rules)
                }
                [call] if call.as_seq().is_some() => {}
                [head, ..] if is_operator(head) => compound.push(clause),
                [source, head, ..] if is_source(source) && is_operator(head) => compound.push(clause),
                [source, terms @ ..] if is_source(source) => flow.add_lookup(terms),
                terms => flow.add_lookup(terms),
            }
        }
        // A rule, an `or` or an `optional` binds those of its variables that nothing else does.
        let mut bound: Vec<Symbol> = params.iter().flat_map(|param| param.vars.clone()).collect();
        bound.extend(flow.lookups.iter().flat_map(|it| it.entity.into_iter().chain([it.value])).cloned());
        bound.extend(flow.derivations.iter().flat_map(|derivation| derivation.outputs.clone()));
        for clause in compound.into_iter().filter(|clause| !is_negation(clause)) {
            let (inputs, outputs): (Vec<_>, _) =
                variables_of(clause).into_iter().partition(|var| bound.contains(var));
            let mut distinguishing = exported_variables(clause);
            distinguishing.retain(|var| !inputs.contains(var));
            let attributes = attributes_in(clause, rules);
            flow.derivations.push(Derivation {
                inputs,
                outputs,
                distinguishing,
                position: None,
                numbers: Vec::new(),
                is_sum: false,
                attributes,
            });
        }
        flow
    }

    fn add_lookup(&mut self, terms: &'a [Edn]) {
        let [entity, attribute, value, ..] = terms else { return };
        match variable(value) {
            Some(value) => self.lookups.push(Lookup {
                entity: variable(entity),
                attribute: attribute.as_keyword(),
                value,
            }),
            None if is_blank(value) => {}
            None => self.selected.extend(variable(entity)),
        }
    }

    fn add_call(&mut self, call: &'a Edn, binding: &'a Edn, position: Option<Symbol>, rules: Option<&Edn>) {
        let parts = call.as_seq().unwrap_or_default();
        if let ([name, _, entity, attribute, _], Some(value)) = (parts, variable(binding))
            && is_symbol(name, "get-else")
        {
            return self.lookups.push(Lookup {
                entity: variable(entity),
                attribute: attribute.as_keyword(),
                value,
            });
        }
        let takes_rules = parts.iter().any(|part| is_symbol(part, "%"));
        self.derivations.push(Derivation {
            // The variables within an argument are those of a subquery.
            inputs: parts.iter().filter_map(variable).cloned().collect(),
            outputs: variables_of(binding),
            distinguishing: if is_list_binding(binding) { variables_of(binding) } else { Vec::new() },
            position,
            numbers: parts.iter().filter(|part| is_number(part)).cloned().collect(),
            is_sum: parts.first().is_some_and(|name| is_symbol(name, "q")) && has_sum(call),
            attributes: attributes_in(&Edn::vector(vec![call.clone()]), rules.filter(|_| takes_rules)),
        });
    }

    /// The updates of `forms`. Adds the variables that they need to `columns`, which starts with those of the template.
    pub(super) fn updates(&self, forms: &[Edn], columns: &mut Vec<Symbol>) -> Vec<TemplateUpdate> {
        let (template, mut updates, mut inputs) = (columns.clone(), Vec::new(), Vec::new());
        let mut totals = Vec::new();
        for (at, form) in forms.iter().enumerate() {
            let (mut written, in_form) = (Vec::new(), variables_of(form));
            written_values(form, &mut written);
            for (attribute, var) in written {
                let Some(value) = template.iter().position(|column| column == var) else { continue };
                let is_computed = self.derivations.iter().any(|it| it.outputs.contains(var));
                if !is_computed || self.param_of(var).is_some() {
                    continue;
                }
                let mut operands = Operands::default();
                self.trace(var, &in_form, &mut operands);
                for attribute in operands.updated_attributes(attribute) {
                    let [holders, sources] = self.origins(&operands, attribute.as_ref());
                    let routes =
                        holders.iter().flat_map(|holder| self.routes(holder, &template, columns)).collect();
                    let [holders, sources] = [holders, sources]
                        .map(|vars| vars.into_iter().map(|var| column_of(var, columns)).collect());
                    let given = self.given_operands(&operands, attribute.as_ref());
                    let mut amounts = given.clone();
                    if self.is_total(&operands) {
                        totals.push(updates.len());
                        amounts = self.direct_operands(&operands, attribute.as_ref());
                    }
                    let passings = self.passings(forms, &operands, attribute.as_ref(), &amounts);
                    let recipients =
                        passings.iter().map(|it| self.recipient(it, &template, columns)).collect();
                    inputs.push(given);
                    updates.push(TemplateUpdate {
                        holders,
                        sources,
                        routes,
                        recipients,
                        ..TemplateUpdate::new(at, attribute, value)
                    });
                }
            }
            updates.extend(self.repeated_call(at, form, columns));
            inputs.resize(updates.len(), Vec::new());
        }
        let attributes = Vec::from_iter(updates.iter().map(|update| update.attribute.clone()));
        for (at, update) in updates.iter_mut().enumerate() {
            let is_counterpart = |other: &usize| {
                // The amount of a transfer can be a constant, so that the attribute is all that they share.
                let shares_attribute = attributes[at].is_some() && attributes[*other] == attributes[at];
                let shares_operand = inputs[*other].iter().any(|it| inputs[at].contains(it));
                *other != at && (shares_attribute || shares_operand)
            };
            if !totals.contains(&at) {
                update.counterparts = (0..inputs.len()).filter(is_counterpart).collect();
            }
        }
        updates
    }

    /// If `form` is a call, rows with equal arguments from different elements or entities result in one call, which may be
    /// an update.
    fn repeated_call(&self, at: usize, form: &Edn, columns: &mut Vec<Symbol>) -> Option<TemplateUpdate> {
        if !is_nested_call(form) {
            return None;
        }
        let (arguments, mut operands) = (variables_of(form), Operands::default());
        for argument in &arguments {
            if !self.is_joined_with_scalar(argument) {
                self.trace(argument, &[], &mut operands);
                operands.subjects.push(argument);
            }
        }
        let mut origins = self.origins(&operands, None).concat();
        origins.retain(|var| !arguments.contains(var));
        let sources = Vec::from_iter(origins.into_iter().map(|var| column_of(var, columns)));
        Some(TemplateUpdate { sources: sources.clone(), ..TemplateUpdate::new(at, None, *sources.first()?) })
    }

    /// Whether one pattern finds `var` from a single argument. The other patterns that have it are then only conditions.
    fn is_joined_with_scalar(&self, var: &Symbol) -> bool {
        let is_scalar = |other: &Symbol| self.param_of(other).is_some() && self.position_of(other).is_none();
        let finds_it = |lookup: &Lookup<'_>| match lookup.entity {
            Some(entity) if entity == var => is_scalar(lookup.value),
            Some(entity) => lookup.value == var && is_scalar(entity),
            None => false,
        };
        self.list_positions(var).is_empty() && self.lookups.iter().any(finds_it)
    }

    /// The positions of the list elements that name `entity`, directly or by a key. Two of them can name the same one.
    fn list_positions(&self, entity: &Symbol) -> Vec<&Symbol> {
        let keys = self.lookups.iter().filter(|lookup| lookup.entity == Some(entity));
        let mut positions = Vec::from_iter(keys.filter_map(|lookup| self.position_of(lookup.value)));
        positions.extend(self.position_of(entity));
        positions
    }

    /// The parameters and the stored values among `operands`, apart from the old value of `attribute`.
    fn given_operands<'s>(&self, operands: &Operands<'s>, attribute: Option<&Keyword>) -> Vec<&'s Symbol> {
        let stored =
            operands.lookups.iter().filter(|lookup| lookup.attribute != attribute).map(|lookup| lookup.value);
        operands.visited.iter().copied().filter(|var| self.param_of(var).is_some()).chain(stored).collect()
    }

    fn param_of(&self, var: &Symbol) -> Option<&'a FunctionParam> {
        self.params.iter().find(|param| param.vars.contains(var))
    }

    /// The position in the list that binds `var`, if a parameter or a clause of that kind does.
    fn position_of(&self, var: &Symbol) -> Option<&Symbol> {
        if let Some(param) = self.param_of(var) {
            return param.position.as_ref();
        }
        let mut binding = self.derivations.iter().filter(|derivation| derivation.outputs.contains(var));
        binding.find_map(|derivation| derivation.position.as_ref())
    }

    /// Adds what `var` is computed from. `in_form` has the variables of the form that writes the result.
    fn trace<'s>(&'s self, var: &'s Symbol, in_form: &[Symbol], operands: &mut Operands<'s>) {
        if operands.visited.contains(&var) {
            return;
        }
        operands.visited.push(var);
        if self.param_of(var).is_some() {
            return operands.sources.extend(self.position_of(var));
        }
        operands.lookups.extend(self.lookups.iter().filter(|lookup| lookup.value == var));
        for derivation in self.derivations.iter().filter(|derivation| derivation.outputs.contains(var)) {
            operands.attributes.extend(derivation.attributes.iter().cloned());
            operands.sources.extend(derivation.distinguishing.iter().chain(&derivation.position));
            for input in &derivation.inputs {
                // How the query finds the entity that is updated does not matter.
                if !derivation.attributes.is_empty() && in_form.contains(input) {
                    operands.subjects.push(input);
                } else {
                    self.trace(input, in_form, operands);
                }
            }
        }
    }

    /// The variables of [`TemplateUpdate::holders`] and [`TemplateUpdate::sources`], if `attribute` is the one updated.
    fn origins<'s>(&'s self, operands: &Operands<'s>, attribute: Option<&Keyword>) -> [Vec<&'s Symbol>; 2] {
        let (mut holders, mut sources) = (operands.subjects.clone(), operands.sources.clone());
        for lookup in &operands.lookups {
            let is_old_value = lookup.attribute.is_none() || lookup.attribute == attribute;
            if is_old_value { &mut holders } else { &mut sources }.extend(lookup.entity);
        }
        sources.retain(|var| !holders.contains(var));
        for entity in [holders.clone(), sources.clone()].concat() {
            sources.extend(self.list_positions(entity));
        }
        // A parameter is the same in all rows, or else its position stands for it.
        [holders, sources].map(|vars| vars.into_iter().filter(|var| self.param_of(var).is_none()).collect())
    }
}

impl Operands<'_> {
    /// The attributes that are both read and written. `written` is `None` if the form does not name it.
    fn updated_attributes(&self, written: Option<&Keyword>) -> Vec<Option<Keyword>> {
        let mut read = self.attributes.clone();
        read.extend(self.lookups.iter().map(|lookup| lookup.attribute.cloned()));
        read.sort_unstable();
        read.dedup();
        match written {
            Some(written) if read.iter().any(|it| it.as_ref().is_none_or(|it| it == written)) => {
                vec![Some(written.clone())]
            }
            Some(_) => Vec::new(),
            None => read,
        }
    }
}

fn is_number(form: &Edn) -> bool {
    matches!(form.node, Node::Long(_) | Node::Double(_) | Node::BigInt(_) | Node::BigDec(_))
}

/// Whether `form` has an aggregate that grows with the number of rows.
fn has_sum(form: &Edn) -> bool {
    let values = form.as_map().unwrap_or_default().iter().map(|(_, value)| value);
    let mut parts = form.as_seq().unwrap_or_default().iter().chain(values);
    ["sum", "count", "count-distinct"].iter().any(|name| is_symbol(form, name)) || parts.any(has_sum)
}

/// Whether `form` calls a stored function.
fn is_nested_call(form: &Edn) -> bool {
    let Some([operation, ..]) = form.as_seq() else { return false };
    operation.as_keyword().is_none_or(|name| !matches!(name.namespace(), Some("db" | "db.fn")))
}

fn column_of(var: &Symbol, columns: &mut Vec<Symbol>) -> usize {
    columns.iter().position(|column| column == var).unwrap_or_else(|| {
        columns.push(var.clone());
        columns.len() - 1
    })
}

/// Adds the variables that `form` may assert as values, each with its attribute if the form names it.
fn written_values<'f>(form: &'f Edn, found: &mut Vec<(Option<&'f Keyword>, &'f Symbol)>) {
    let Some((operation, args)) = form.as_seq().and_then(<[Edn]>::split_first) else {
        return values_in(None, form, found);
    };
    match (operation.as_keyword().map_or("", Keyword::as_str), args) {
        ("db/add", [_, a, v]) | ("db/cas" | "db.fn/cas", [_, a, _, v]) => values_in(a.as_keyword(), v, found),
        ("db/patch", [_, map]) => values_in(None, map, found),
        ("db/retract" | "db/retractEntity" | "db.fn/retractEntity", _) => {}
        _ => args.iter().for_each(|arg| values_in(None, arg, found)),
    }
}

fn values_in<'f>(
    attribute: Option<&'f Keyword>,
    form: &'f Edn,
    found: &mut Vec<(Option<&'f Keyword>, &'f Symbol)>,
) {
    match &form.node {
        Node::Vector(items) | Node::List(items) | Node::Set(items) => {
            items.iter().for_each(|item| values_in(attribute, item, found));
        }
        Node::Map(entries) => {
            for (key, value) in entries {
                if key.as_keyword().is_none_or(|key| key.as_str() != "db/id") {
                    values_in(key.as_keyword(), value, found);
                }
            }
        }
        _ => found.extend(variable(form).map(|var| (attribute, var))),
    }
}

/// The keywords in `clause` and `rules`, and `None` if they call a stored function, whose body can change.
fn attributes_in(clause: &Edn, rules: Option<&Edn>) -> Vec<Option<Keyword>> {
    let forms = Vec::from_iter(rules.into_iter().chain([clause]));
    let mut found = Vec::from_iter(forms.iter().any(|form| calls_unknown(form)).then_some(None));
    let mut open = forms;
    while let Some(form) = open.pop() {
        found.extend(form.as_keyword().cloned().map(Some));
        open.extend(form.as_seq().unwrap_or_default());
        open.extend(form.as_map().unwrap_or_default().iter().flat_map(|(key, value)| [key, value]));
    }
    found
}

/// The arguments of a rule, or the variables that an `or-join` lists.
fn exported_variables(clause: &Edn) -> Vec<Symbol> {
    match clause.as_seq().unwrap_or_default() {
        [head, joined, ..] if is_symbol(head, "or-join") => variables_of(joined),
        parts => parts.iter().filter_map(variable).cloned().collect(),
    }
}

fn variables_of(form: &Edn) -> Vec<Symbol> {
    let mut found = Vec::new();
    variables(form, &mut found);
    found
}

/// True for `[?x ...]` and `[[?x ?y]]`.
pub(super) fn is_list_binding(binding: &Edn) -> bool {
    match binding.as_seq() {
        Some([tuple]) => tuple.as_seq().is_some(),
        Some([_, dots]) => is_symbol(dots, "..."),
        _ => false,
    }
}

fn is_symbol(form: &Edn, name: &str) -> bool {
    form.as_symbol().is_some_and(|symbol| symbol.as_str() == name)
}

fn is_source(form: &Edn) -> bool {
    form.as_symbol().is_some_and(|symbol| symbol.as_str().starts_with('$'))
}

/// True for the name of a rule, or of a construct such as `or`.
fn is_operator(form: &Edn) -> bool {
    form.as_symbol().is_some() && variable(form).is_none() && !is_source(form) && !is_symbol(form, "_")
}

/// Distinguishes a call from a lookup ref in the entity position of a pattern.
fn is_call(form: &Edn) -> bool {
    form.as_list().is_some() || form.as_seq().and_then(<[Edn]>::first).is_some_and(is_operator)
}

fn is_negation(clause: &Edn) -> bool {
    let mut heads = clause.as_seq().unwrap_or_default().iter().take(2);
    heads.any(|head| is_symbol(head, "not") || is_symbol(head, "not-join"))
}
