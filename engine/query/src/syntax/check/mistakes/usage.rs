//! What a query expects of its inputs, and of the constants that it passes to rules and subqueries.
//!
//! A value is rejected only if it suits none of its uses, because the branches of an `or` can be meant for different
//! types. Nothing is expected of a value whose type the query tests.
//!
//! An input is only tested here. Converting it would make the result show another value than the caller passed.

use std::fmt;

use annals_edn::{Edn, Keyword, Span, Symbol};
use rustc_hash::{FxHashMap, FxHashSet};

use super::types::{Relation, Types};
use crate::syntax::ast::{Binding, Input, Query, SourceId, VarId};
use crate::values::variable::VarSet;

/// A test of a part of an argument.
#[derive(Clone, Debug)]
pub(crate) struct InputTest {
    pub input: usize,
    pub part: Part,
    /// It must meet one of these. The first determines the error.
    pub expected: Vec<Expected>,
}

/// A test of a constant.
#[derive(Clone, Debug)]
pub(crate) struct LiteralTest {
    pub form: Edn,
    /// as in [`InputTest`]
    pub expected: Vec<Expected>,
}

/// The values that a variable of a binding form takes from an argument.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Part {
    /// Whether the argument is a collection.
    pub is_repeated: bool,
    /// The position in a tuple.
    pub slot: Option<usize>,
}

/// One use of a value.
#[derive(Clone, Debug)]
pub(crate) struct Expected {
    pub usage: Use,
    /// Whether the value is a collection, whose elements or keys are used.
    pub of_elements: bool,
    /// If it is compared with a tuple, the types of the first elements of that.
    pub slots: Vec<Types>,
    /// What the value is matched or compared with.
    pub subject: Subject,
    pub span: Span,
}

/// How a value is used.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Use {
    /// It is compared with values of these types.
    Typed(Types, Relation),
    /// It is in an entity position, which rejects a value that is not an identifier.
    Entity(SourceId),
    /// It is compared with a reference.
    Reference(SourceId),
    Attribute(SourceId),
    /// It is compared with this constant, such as a value that turns a filter off.
    Constant(Edn),
}

/// The other side of a comparison, for messages.
#[derive(Clone, Debug)]
pub(crate) enum Subject {
    Attribute(Keyword),
    Variable(Symbol),
    Value,
}

/// The uses of all variables.
#[derive(Default)]
pub(super) struct Usages {
    of_var: FxHashMap<VarId, Usage>,
    /// the variables whose type the query tests
    pub type_tested: VarSet,
}

/// The uses of one variable. A flag says that the use is in one of several branches.
#[derive(Default)]
struct Usage {
    expected: Vec<(Expected, bool)>,
    /// the parameters of rules that receive it
    passed_to: Vec<(VarId, bool)>,
    /// Whether it has a use for which any value may be right.
    has_open_use: bool,
}

impl Expected {
    pub(super) fn new(usage: Use, subject: Subject, span: Span) -> Expected {
        Expected { usage, of_elements: false, slots: Vec::new(), subject, span }
    }

    pub(super) fn map_source(&mut self, map: impl Fn(SourceId) -> SourceId) {
        if let Use::Entity(source) | Use::Reference(source) | Use::Attribute(source) = &mut self.usage {
            *source = map(*source);
        }
    }

    fn is_constant(&self) -> bool {
        matches!(self.usage, Use::Constant(_))
    }
}

impl Subject {
    pub(crate) fn attribute(&self) -> Option<&Keyword> {
        if let Subject::Attribute(ident) = self { Some(ident) } else { None }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Attribute(ident) => ident.fmt(f),
            // The parser names the result of a nested call in this way.
            Subject::Variable(name) if !name.as_str().starts_with("?_") => name.fmt(f),
            Subject::Variable(_) | Subject::Value => f.write_str("a value"),
        }
    }
}

impl Usages {
    pub(super) fn expect(&mut self, var: VarId, expected: Expected, is_alternative: bool) {
        self.of_var.entry(var).or_default().expected.push((expected, is_alternative));
    }

    pub(super) fn pass(&mut self, var: VarId, parameter: VarId, is_alternative: bool) {
        self.of_var.entry(var).or_default().passed_to.push((parameter, is_alternative));
    }

    pub(super) fn add_open_use(&mut self, var: VarId) {
        self.of_var.entry(var).or_default().has_open_use = true;
    }

    pub(super) fn input_tests(&self, query: &Query) -> Vec<InputTest> {
        let mut tests = Vec::new();
        for (input, form) in query.inputs.iter().enumerate() {
            let Input::Binding(binding, _) = form else { continue };
            for (var, part) in parts(binding) {
                let expected = self.expected(vec![(var, false)]);
                tests.extend((!expected.is_empty()).then_some(InputTest { input, part, expected }));
            }
        }
        tests
    }

    /// What is expected of a value that the variables in `open` receive; nothing if any value may be right.
    pub(super) fn expected(&self, mut open: Vec<(VarId, bool)>) -> Vec<Expected> {
        let mut seen: FxHashSet<(VarId, bool)> = open.iter().copied().collect();
        let mut all: Vec<Expected> = Vec::new();
        let (mut has_required_use, mut has_open_use) = (false, false);
        while let Some((var, is_in_branch)) = open.pop() {
            if self.type_tested.has(var) {
                return Vec::new();
            }
            let Some(usage) = self.of_var.get(&var) else { continue };
            has_open_use |= usage.has_open_use;
            for (expected, is_alternative) in &usage.expected {
                has_required_use |= !(is_in_branch || *is_alternative || expected.is_constant());
                let is_same = |known: &Expected| {
                    known.usage == expected.usage
                        && known.of_elements == expected.of_elements
                        && known.slots == expected.slots
                        && known.subject.attribute().is_some() == expected.subject.attribute().is_some()
                };
                if expected.is_constant() || !all.iter().any(is_same) {
                    all.push(expected.clone());
                }
            }
            for (parameter, is_alternative) in &usage.passed_to {
                let next = (*parameter, is_in_branch || *is_alternative);
                open.extend(seen.insert(next).then_some(next));
            }
        }
        if (has_open_use && !has_required_use) || all.iter().all(Expected::is_constant) {
            return Vec::new();
        }
        all.sort_by_key(Expected::is_constant);
        all
    }
}

pub(super) fn parts(binding: &Binding) -> Vec<(VarId, Part)> {
    let is_repeated = matches!(binding, Binding::Collection(_) | Binding::Relation(_));
    match binding {
        Binding::Tuple(slots) | Binding::Relation(slots) => {
            let part =
                |(at, var): (usize, &Option<VarId>)| Some(((*var)?, Part { is_repeated, slot: Some(at) }));
            slots.iter().enumerate().filter_map(part).collect()
        }
        _ => binding.vars().map(|var| (var, Part { is_repeated, slot: None })).collect(),
    }
}
