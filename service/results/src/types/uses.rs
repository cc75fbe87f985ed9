//! The attributes and constants that each variable of a query is matched or compared with.
//!
//! Variables that stand for the same values, such as an argument of a rule and its parameter, form one class. A type that
//! no attribute gives, such as that of an entity or a sum, is represented by an attribute that is not in the schema.

mod walk;

use std::collections::HashSet;
use std::sync::Arc;

use annals_db::identify::slot_types;
use annals_db::schema::TupleKind;
use annals_db::{Attribute, Db, Keyword, ValueType};
use annals_edn::{Edn, Node};
use annals_query::ast::{Binding, Input, VarId};
use annals_query::{Argument, CheckedQuery};

/// An attribute that a variable is used with.
#[derive(Clone)]
pub(super) struct Use {
    /// The index of the argument that is its database, if it has one.
    pub(super) source: Option<usize>,
    pub(super) attribute: Arc<Attribute>,
    pub(super) by: By,
}

/// How a variable meets the values of an attribute.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum By {
    Pattern,
    Equality,
    Order,
}

/// What is known about one variable.
#[derive(Default)]
pub(super) struct Usage {
    /// Its distinct uses, with patterns first.
    pub(super) uses: Vec<Use>,
    /// All patterns that it is the value of.
    pub(super) patterns: Vec<Use>,
    /// The constants that it is tested for.
    pub(super) constants: HashSet<Edn>,
    /// Whether the uses may be those of its elements.
    pub(super) is_collection: bool,
}

/// The uses of all variables. Constants, and the variables of rule calls and nested queries, are numbered after the
/// query's own.
#[derive(Default)]
pub(super) struct Uses {
    /// A union-find forest of the classes.
    parents: Vec<usize>,
    /// The number of clauses and constants that have been walked.
    work: usize,
    direct: Vec<(usize, Use)>,
    compared: Vec<([usize; 2], By)>,
    constants: Vec<(usize, Edn)>,
    collections: Vec<usize>,
    /// The variables whose type the query tests, so that their comparisons need no conversion.
    type_tested: Vec<usize>,
    /// The result and the default of each `get-else` and `coalesce`.
    defaults: Vec<(usize, usize)>,
    /// The values whose attribute is a variable: both variables, and the source.
    dynamic: Vec<([usize; 2], Option<usize>)>,
    /// Each tuple, and its elements.
    tuples: Vec<(usize, Vec<Option<usize>>)>,
    /// The patterns on relations: the index of the argument, and the variable of each column.
    pub(super) relations: Vec<(usize, Vec<Option<usize>>)>,
    /// Whether an argument may name an attribute.
    pub(super) depend_on_values: bool,
}

/// Only so many tuples, variable attributes and chained comparisons are typed, because each takes a pass over all uses.
const MAX_DERIVED: usize = 64;

impl Uses {
    pub(super) fn of(checked: &CheckedQuery, arguments: &[Argument]) -> Uses {
        let mut uses = Uses::default();
        walk::query(
            &mut uses,
            &checked.query,
            arguments,
            &(0..arguments.len()).map(Some).collect::<Vec<_>>(),
        );
        for given in &checked.given {
            uses.unite(given.given.0 as usize, given.resolved.0 as usize);
        }
        for (result, default) in std::mem::take(&mut uses.defaults) {
            // A default that is only returned can have any type.
            let class = root(&mut uses.parents, result);
            if uses.constants.iter().any(|(var, _)| *var == default)
                || uses
                    .compared
                    .iter()
                    .flat_map(|(pair, _)| pair)
                    .any(|var| root(&mut uses.parents, *var) == class)
            {
                uses.unite(result, default);
            }
        }
        uses.depend_on_values = !uses.dynamic.is_empty();
        for ([value, attribute], source) in std::mem::take(&mut uses.dynamic).into_iter().take(MAX_DERIVED) {
            let mut names = uses.of_var(attribute).constants;
            for (input, argument) in checked.query.inputs.iter().zip(arguments) {
                if let (
                    Input::Binding(Binding::Scalar(var) | Binding::Collection(Some(var)), _),
                    Argument::Form(form),
                ) = (input, argument)
                    && root(&mut uses.parents, var.0 as usize) == root(&mut uses.parents, attribute)
                {
                    names.extend(elements(form).iter().cloned());
                }
            }
            let mut found: Vec<Use> =
                names.iter().filter_map(|name| Use::named(arguments, source, name)).collect();
            found.sort_by_key(|used| used.attribute.id);
            uses.direct.extend(found.into_iter().map(|used| (value, used)));
        }
        let tuples = std::mem::take(&mut uses.tuples);
        // Twice, because a tuple can be compared with a later one.
        for (tuple, elements) in tuples.iter().chain(&tuples).take(MAX_DERIVED) {
            uses.type_tuple(arguments, *tuple, elements);
        }
        uses
    }

    pub(super) fn of_var(&mut self, var: usize) -> Usage {
        let Uses { parents, direct, compared, constants, collections, type_tested, .. } = self;
        let class = root(parents, var);
        let mut related = vec![(By::Pattern, class)];
        let pairs: Vec<_> =
            compared.iter().map(|(pair, by)| (pair.map(|var| root(parents, var)), *by)).collect();
        let neighbors = |of: usize| {
            pairs
                .iter()
                .filter(move |(pair, _)| pair.contains(&of))
                .map(move |([x, y], by)| (*by, if *x == of { *y } else { *x }))
        };
        for (n, (by, other)) in neighbors(class).enumerate() {
            related.push((by, other));
            // Another input has a type only from its own comparisons.
            if n < MAX_DERIVED
                && by == By::Order
                && direct.iter().all(|(var, _)| root(parents, *var) != other)
            {
                related.extend(
                    neighbors(other)
                        .filter(|(_, further)| *further != class)
                        .map(|(_, further)| (by, further)),
                );
            }
        }
        if type_tested.iter().any(|var| root(parents, *var) == class) {
            related.truncate(1);
        }
        related.sort_unstable();
        let mut usage = Usage {
            is_collection: collections.iter().any(|var| root(parents, *var) == class),
            ..Usage::default()
        };
        for by in [By::Pattern, By::Equality, By::Order] {
            let mut is_related = |var: usize| related.binary_search(&(by, root(parents, var))).is_ok();
            for (_, used) in direct.iter().filter(|(var, _)| is_related(*var)) {
                let by = by.max(used.by);
                if by == By::Pattern {
                    usage.patterns.push(used.clone());
                }
                if !usage.uses.iter().any(|known| (known.ty(), known.by) == (used.ty(), by)) {
                    usage.uses.push(Use { by, ..used.clone() });
                }
            }
            let tested = constants.iter().filter(|(var, _)| by != By::Order && is_related(*var));
            usage.constants.extend(tested.flat_map(|(_, form)| elements(form)).cloned());
        }
        usage
    }

    /// Gives the elements of a tuple the types of its slots, or else the tuple those of its elements.
    fn type_tuple(&mut self, arguments: &[Argument], tuple: usize, elements: &[Option<usize>]) {
        let wholes = self.of_var(tuple).uses;
        for whole in &wholes {
            let slots = elements.iter().zip(whole.slots(arguments));
            self.direct.extend(slots.filter_map(|(element, slot)| Some(((*element)?, slot))));
        }
        let parts: Option<Vec<Use>> =
            elements.iter().map(|element| self.of_var((*element)?).uses.into_iter().next()).collect();
        if let Some(parts) = parts.filter(|_| wholes.is_empty())
            && let Some(types) = parts.iter().map(Use::ty).collect::<Option<Vec<ValueType>>>()
        {
            let attribute = Attribute {
                tuple: Some(TupleKind::Heterogeneous(types.into())),
                ..of_type("tuple", ValueType::Tuple)
            };
            let source = parts.iter().find_map(|part| part.source);
            self.direct.push((tuple, Use { source, attribute: attribute.into(), by: By::Pattern }));
        }
    }

    /// Adds `count` variables, and returns the number of the first.
    fn declare(&mut self, count: usize) -> usize {
        let first = self.parents.len();
        self.parents.extend(first..first + count);
        first
    }

    fn unite(&mut self, x: usize, y: usize) {
        let (x, y) = (root(&mut self.parents, x), root(&mut self.parents, y));
        self.parents[x] = y;
    }
}

impl Use {
    pub(super) fn ty(&self) -> Option<ValueType> {
        self.attribute.value_type
    }

    /// The same use for each slot of a tuple.
    pub(super) fn slots(&self, arguments: &[Argument]) -> Vec<Use> {
        let types = database(arguments, self.source)
            .and_then(|db| (2..=8).rev().find_map(|len| slot_types(db, &self.attribute, len)));
        let slot = |ty| Use { attribute: of_type(self.attribute.ident.as_str(), ty).into(), ..*self };
        types.into_iter().flatten().map(slot).collect()
    }

    /// A pattern with the attribute that `name` is the ident of.
    fn named(arguments: &[Argument], source: Option<usize>, name: &Edn) -> Option<Use> {
        let ident = name
            .as_keyword()
            .cloned()
            .or_else(|| Some(Keyword::new(name.as_str()?.trim_start_matches(':'))))?;
        let attribute = database(arguments, source)?.schema().attribute_of(&ident)?.clone();
        Some(Use { source, attribute, by: By::Pattern })
    }
}

/// The variable of each column of a binding, in a query whose variables are numbered from `first`.
pub(super) fn columns(binding: &Binding, first: usize) -> Vec<Option<usize>> {
    let number = |var: &Option<VarId>| var.map(|var| first + var.0 as usize);
    match binding {
        Binding::Tuple(vars) | Binding::Relation(vars) => vars.iter().map(number).collect(),
        _ => vec![number(&binding.vars().next())],
    }
}

/// The argument at `index`, if it is a database.
pub(super) fn database(arguments: &[Argument], index: Option<usize>) -> Option<&Db> {
    if let Argument::Db(db) = arguments.get(index?)? { Some(db) } else { None }
}

/// The elements of a collection, or else the form itself.
pub(super) fn elements(form: &Edn) -> &[Edn] {
    match &form.node {
        Node::Vector(items) | Node::List(items) | Node::Set(items) => items,
        _ => std::slice::from_ref(form),
    }
}

fn root(parents: &mut [usize], mut var: usize) -> usize {
    while parents[var] != var {
        parents[var] = parents[parents[var]];
        var = parents[var];
    }
    var
}

fn of_type(name: &str, ty: ValueType) -> Attribute {
    Attribute { value_type: Some(ty), ..Attribute::unused(Keyword::new(name)) }
}
