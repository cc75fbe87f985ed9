//! Converts the inputs of a query to the types of the attributes that they are used with.

use std::sync::OnceLock;

use annals_db::components::Selection;
use annals_db::identify::{entid, free_literal, lookup_value, show};
use annals_db::{EntityId, Range, ValueType};
use annals_edn::{Code, Edn, Error, Kind, Node};
use annals_query::ast::{Binding, Input};
use annals_query::{Argument, CheckedQuery, Role};
use annals_wire::db::Untyped;
use annals_wire::value::without_schema;

use super::uses::{By, Usage, Use, Uses, columns, database, elements};
use crate::Result;

/// Usages are not counted as memory of their query, so they are kept for only so many inputs, with so many parts each.
const MAX_KNOWN_INPUTS: usize = 16;
const MAX_KNOWN_PARTS: usize = 16;

/// For each input of a query, the usage of each of its columns, once that is known not to depend on other arguments.
pub(crate) struct KnownUsages(Box<[OnceLock<Vec<Usage>>]>);

impl KnownUsages {
    pub(super) fn new(checked: &CheckedQuery) -> KnownUsages {
        KnownUsages(checked.query.inputs.iter().take(MAX_KNOWN_INPUTS).map(|_| OnceLock::new()).collect())
    }
}

/// Whether `columns` may be kept. A constant can have any size.
fn is_small(columns: &[Usage]) -> bool {
    let parts = |usage: &Usage| 1 + usage.uses.len() + usage.patterns.len();
    columns.iter().all(|usage| usage.constants.is_empty())
        && columns.iter().map(parts).sum::<usize>() <= MAX_KNOWN_PARTS
}

/// Converts the values of one argument.
struct Converter<'a> {
    arguments: &'a [Argument],
    /// Whether values that have a type are converted too.
    is_structured: bool,
    /// Whether the input binds one value.
    is_single: bool,
}

/// Resolves the untyped values among `arguments`, and converts all values of those at the indexes `structured`.
pub(crate) fn convert(
    checked: &CheckedQuery,
    known: &KnownUsages,
    arguments: &mut [Argument],
    structured: &[usize],
) -> Result<()> {
    let mut uses = None;
    for (at, input) in checked.query.inputs.iter().enumerate().take(arguments.len()) {
        let is_structured = structured.contains(&at);
        if !matches!(&arguments[at], Argument::Form(form) if is_structured || Untyped::are_in(form)) {
            continue;
        }
        if matches!(&arguments[at], Argument::Form(form) if form.is_nil()) {
            continue;
        }
        let (kept, mut analyzed) = (known.0.get(at), None);
        if kept.and_then(OnceLock::get).is_none() {
            let uses = uses.get_or_insert_with(|| Uses::of(checked, arguments));
            analyzed = usages(uses, at, input);
            if let Some(kept) = kept.filter(|_| !uses.depend_on_values)
                && let Some(columns) = analyzed.take_if(|columns| is_small(columns))
            {
                kept.get_or_init(|| columns);
            }
        }
        let columns = kept.and_then(OnceLock::get).or(analyzed.as_ref());
        let Argument::Form(form) = &mut arguments[at] else { continue };
        let mut form = std::mem::replace(form, Edn::nil());
        let is_single = matches!(input, Input::Binding(Binding::Scalar(_), _));
        let converted = Converter { arguments, is_structured, is_single }.input(
            input,
            columns.map(Vec::as_slice),
            &mut form,
        );
        converted.map_err(|error| error.at(form.span))?;
        // What the binding did not reach, such as the entries of a map.
        without_schema(&mut form);
        arguments[at] = Argument::Form(form);
    }
    check_ids(checked, arguments)
}

/// Rejects a provisional id that has outlived its transaction, because it would silently match nothing.
fn check_ids(checked: &CheckedQuery, arguments: &[Argument]) -> Result<()> {
    for given in checked.given.iter().filter(|given| given.role == Role::Entity) {
        let source = checked.query.sources.get(usize::from(given.source.0)).map(|source| source.input);
        let binds = |input: &Input| matches!(input, Input::Binding(Binding::Scalar(var) | Binding::Collection(Some(var)), _) if *var == given.given);
        let argument = checked.query.inputs.iter().position(binds).and_then(|at| arguments.get(at));
        let (Some(db), Some(Argument::Form(form))) = (database(arguments, source), argument) else {
            continue;
        };
        let mut ids = elements(form).iter().filter(|id| id.as_long().and_then(EntityId::from_long).is_some());
        if form.as_seq().is_none_or(|items| items.first().is_none_or(|first| first.as_keyword().is_none())) {
            ids.try_for_each(|id| entid(db, id).map(drop))?;
        }
    }
    Ok(())
}

/// The usage of each column of input number `at`; `None` if its columns are not known.
fn usages(uses: &mut Uses, at: usize, input: &Input) -> Option<Vec<Usage>> {
    let vars = match (input, &uses.relations.iter().filter(|(input, _)| *input == at).collect::<Vec<_>>()[..])
    {
        (Input::Binding(binding, _), _) => columns(binding, 0),
        // With several patterns, a column can hold values of different attributes.
        (_, [(_, columns)]) => columns.clone(),
        _ => return None,
    };
    Some(vars.into_iter().map(|var| var.map_or_else(Usage::default, |var| uses.of_var(var))).collect())
}

impl Converter<'_> {
    fn input(&self, input: &Input, columns: Option<&[Usage]>, form: &mut Edn) -> Result<()> {
        let Some(columns) = columns else { return self.value(&Usage::default(), form) };
        let row =
            |row: &mut Edn| items(row).zip(columns).try_for_each(|(item, usage)| self.value(usage, item));
        match input {
            Input::Binding(Binding::Blank | Binding::Scalar(_), _) => self.value(&columns[0], form),
            Input::Binding(Binding::Collection(_), _) => {
                items(form).try_for_each(|item| self.value(&columns[0], item))
            }
            Input::Binding(Binding::Tuple(_), _) => row(form),
            _ => items(form).try_for_each(row),
        }
    }

    /// A value that the query tests for, or that suits one of its uses, stays as it is. Any other gets the first type that
    /// it can have.
    fn value(&self, usage: &Usage, form: &mut Edn) -> Result<()> {
        let Usage { uses, constants, .. } = usage;
        if uses.is_empty() {
            let source = self.arguments.iter().position(|argument| matches!(argument, Argument::Db(_)));
            return self.resolver(source).in_value(None, form);
        } else if !constants.is_empty() && constants.contains(&natural(form)) {
            return Ok(());
        }
        // Numbers are ordered by value, so they keep their own type.
        let is_only_ordered = uses.iter().all(|used| used.by == By::Order);
        if is_only_ordered && form.as_seq().is_none() {
            without_schema(form);
            // A response shows a float by its shortest digits, which are another number as a double.
            if let (Node::Double(x), true) =
                (&mut form.node, self.is_structured && uses[0].ty() == Some(ValueType::Float))
                && (*x as f32).to_string() == x.to_string()
            {
                *x = f64::from(*x as f32);
            }
        }
        let suits = |used: &Use, form: &Edn| {
            if is_only_ordered { is_comparable(used, form) } else { has_type(used, form) }
        };
        for used in uses {
            if form.as_seq().is_some() || !uses.iter().any(|used| suits(used, form)) {
                self.convert(used, usage.is_collection, form)?;
            }
        }
        if !usage.is_collection && uses.iter().all(|used| used.by == By::Pattern) {
            self.prefer_existing(usage, form)?;
        }
        let values = if usage.is_collection { elements(form) } else { std::slice::from_ref(form) };
        let mut ordered = uses.iter().filter(|used| used.by == By::Order && self.is_structured);
        match ordered.clone().next() {
            Some(first) if !ordered.any(|used| values.iter().all(|value| is_comparable(used, value))) => {
                Err(not_comparable(first, form))
            }
            _ => Ok(()),
        }
    }

    /// A string that is matched with attributes of several types takes another type if only that has such a fact. Unless
    /// the input is a single value, an attribute without an index may have the string.
    fn prefer_existing(&self, usage: &Usage, form: &mut Edn) -> Result<()> {
        if !self.is_structured || usage.uses.len() < 2 || natural(form).as_str().is_none() {
            return Ok(());
        }
        let has = |used: &Use, form: &Edn| -> Result<Option<bool>> {
            let Some(db) = database(self.arguments, used.source) else { return Ok(None) };
            let Some(value) = lookup_value(db, &used.attribute, form) else { return Ok(Some(false)) };
            if !(self.is_single || used.attribute.in_avet()) {
                return Ok(None);
            }
            let found = Selection { ranges: vec![Range::attr_value(used.attribute.id, value)], t: None };
            Ok(Some(!found.collect(db, 1)?.is_empty()))
        };
        let (strings, others): (Vec<_>, Vec<_>) =
            usage.patterns.iter().partition(|used| used.ty() == Some(ValueType::String));
        for other in others.into_iter().filter(|used| used.ty().is_some_and(|ty| ty != ValueType::Ref)) {
            let mut converted = natural(form);
            if self.convert(other, false, &mut converted).is_ok() && has(other, &converted)? == Some(true) {
                for string in &strings {
                    if has(string, &natural(form))? != Some(false) {
                        return Ok(());
                    }
                }
                form.node = converted.node;
                break;
            }
        }
        Ok(())
    }

    fn convert(&self, used: &Use, is_collection: bool, form: &mut Edn) -> Result<()> {
        match (used.by, used.ty()) {
            // A number does not sort like its digits.
            (By::Order, Some(ValueType::String)) => Ok(()),
            // It can be a prefix.
            (By::Order, Some(ValueType::Tuple)) if !is_collection => {
                let slots = used
                    .slots(self.arguments)
                    .into_iter()
                    .map(|slot| Usage { uses: vec![slot], ..Usage::default() });
                items(form).zip(slots).try_for_each(|(item, slot)| self.value(&slot, item))
            }
            (_, Some(ValueType::Ref)) if is_collection && form.as_seq().or(form.as_set()).is_some() => {
                items(form).try_for_each(|item| self.convert(used, false, item))
            }
            (by, ty) => {
                self.resolver(used.source).in_value(Some(&used.attribute), form)?;
                // Unlike a pattern, a function does not resolve an ident or a lookup ref.
                let is_entity = self.is_structured && by != By::Pattern && ty == Some(ValueType::Ref);
                match database(self.arguments, used.source).filter(|_| is_entity).map(|db| entid(db, form)) {
                    Some(Ok(Some(e))) => form.node = Node::Long(e.as_long()),
                    Some(Err(error)) if error.kind() != Kind::Incorrect => return Err(error),
                    _ => {}
                }
                Ok(())
            }
        }
    }

    fn resolver(&self, source: Option<usize>) -> Untyped<'_> {
        Untyped::of(database(self.arguments, source)).converting(self.is_structured)
    }
}

fn has_type(used: &Use, form: &Edn) -> bool {
    let is_integer = |ty| matches!(ty, ValueType::Long | ValueType::BigInt | ValueType::Ref);
    let is = |ty| used.ty().is_none_or(|expected| expected == ty || (is_integer(expected) && is_integer(ty)));
    // The type of a computed number is unknown.
    used.by != By::Order
        && if used.source.is_none() { is_comparable(used, form) } else { type_of(form).is_some_and(is) }
}

/// Nil often stands for an absent filter.
fn is_comparable(used: &Use, form: &Edn) -> bool {
    use ValueType::{BigDec, BigInt, Double, Float, Long, Ref, Tuple};
    let is_number = |ty| matches!(ty, Long | Ref | BigInt | Float | Double | BigDec);
    match (used.ty(), &form.node) {
        (None, _) | (_, Node::Nil) | (Some(Tuple), Node::Vector(_) | Node::List(_)) => true,
        (Some(expected), _) => {
            type_of(form).is_some_and(|ty| ty == expected || (is_number(ty) && is_number(expected)))
        }
    }
}

fn natural(form: &Edn) -> Edn {
    let mut form = form.clone();
    without_schema(&mut form);
    form
}

fn type_of(form: &Edn) -> Option<ValueType> {
    free_literal(form).map(|value| value.value_type())
}

fn not_comparable(used: &Use, form: &Edn) -> Error {
    let (value, ty) = (show(form), used.attribute.value_type.unwrap_or(ValueType::Long));
    let (other, expected) = match used.source {
        Some(_) => (format!("{}, whose type is {}", used.attribute.ident, ty.name()), ty.name()),
        None if ty == ValueType::String => ("a string".to_owned(), "string"),
        None => ("a number".to_owned(), "number"),
    };
    Error::new(Code::WrongTypeForAttribute, format!("{value} cannot be compared with {other}"))
        .with("value", value)
        .with("expected", expected)
        .hint(Untyped::notation(ty))
}

fn items(form: &mut Edn) -> impl Iterator<Item = &mut Edn> {
    match &mut form.node {
        Node::Vector(items) | Node::List(items) | Node::Set(items) => items.iter_mut(),
        _ => [].iter_mut(),
    }
}

#[cfg(test)]
mod tests {
    use annals_edn::read_one;
    use annals_query::Prepared;

    use super::*;

    /// The number of inputs whose usage is kept after a run of a query with `inputs` inputs and `clause`.
    fn kept(inputs: usize, clause: &str) -> usize {
        let names: Vec<_> = (0..inputs).map(|n| format!("?a{n}")).collect();
        let query = read_one(&format!("[:find ?a0 :in {} :where {clause}]", names.join(" "))).unwrap();
        let mut arguments: Vec<_> = (0..inputs).map(|_| Argument::Form(Edn::long(1))).collect();
        let prepared = Prepared::new(&query, &arguments).unwrap();
        let known = KnownUsages::new(prepared.checked());
        convert(prepared.checked(), &known, &mut arguments, &Vec::from_iter(0..inputs)).unwrap();
        known.0.iter().filter(|usage| usage.get().is_some()).count()
    }

    #[test]
    fn the_kept_usages_are_few_and_hold_no_constants() {
        assert_eq!(kept(2, "[(inc ?a0) ?b]"), 2);
        assert_eq!(kept(2, "[(not= ?a0 [[1 2 3]])]"), 1);
        assert_eq!(kept(30, "[(inc ?a0) ?b]"), MAX_KNOWN_INPUTS);
    }
}
