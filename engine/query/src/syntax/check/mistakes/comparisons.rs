//! Checks every clause in which two values meet: patterns, and calls of functions, rules and subqueries.
//!
//! A literal is converted or rejected. An identifier that is compared with a reference is resolved when the query runs,
//! because databases that share a prepared query can give an ident different ids. [`operands`] has the comparisons of
//! functions, [`collections`], [`sets`] and [`stored_tuples`] those of their elements, and [`mixed`] those whose types only
//! a row reveals. [`grounds`] and [`defaults`] have the literals that a function returns, and [`computed`] its other results.

mod collections;
mod computed;
mod defaults;
mod grounds;
mod mixed;
mod operands;
mod sets;
mod stored_tuples;

use annals_db::{Attribute, ValueType};
use annals_edn::{Code, Edn, Error, Keyword, Node, Span};
use rustc_hash::FxHashMap;

use self::stored_tuples::StoredTuple;
use super::Expectations;
use super::conversion::{Conversion, convert, converted_or_same};
use super::edits::Edits;
use super::inference::{Inference, Scope};
use super::types::{Relation, Types};
use super::usage::{Expected, LiteralTest, Subject, Usages, Use};
use crate::functions::Function;
use crate::syntax::ast::{
    Arg, Binding, Call, Clause, ConstId, Input, Pattern, RuleCall, SourceId, Term, VarId, visit_clauses,
    visit_vars,
};
use crate::values::variable::VarSet;

/// The predicates by which a query can handle a value of several types.
#[rustfmt::skip]
const TYPE_TESTS: &[&str] = &[
    "string?", "number?", "int?", "integer?", "nat-int?", "pos-int?", "double?", "float?", "decimal?", "rational?",
    "boolean?", "true?", "false?", "keyword?", "symbol?", "ident?", "qualified-keyword?", "uuid?", "inst?", "uri?",
    "bytes?", "vector?", "sequential?", "set?", "map?", "coll?",
];

struct Checker<'i, 'q> {
    inference: &'i Inference<'q>,
    usages: Usages,
    edits: Edits,
    literals: Vec<LiteralTest>,
    /// the constants of rule calls, each with the parameters that receive it
    rule_constants: Vec<(ConstId, Vec<(VarId, bool)>)>,
    /// the constants of `ground`, each with a variable that it binds
    grounds: Vec<grounds::Ground>,
    /// the results that can have several types
    computed: Vec<computed::Computed<'q>>,
    /// the variables that `entity` binds, each with its database
    entity_maps: Vec<(VarId, SourceId)>,
    /// the call that binds a variable; `None` if there are several
    binders: FxHashMap<VarId, Option<(&'q Call, &'q Binding)>>,
    /// the variables that hold the values of a data source
    stored: VarSet,
    /// those that hold the values of a tuple attribute
    stored_tuples: FxHashMap<VarId, StoredTuple<'q>>,
    /// the variables of collections and relations, each with a number for its binding form
    repeated: FxHashMap<VarId, VarId>,
}

/// Returns the changes that the query needs, and the tests that remain.
pub(super) fn check(inference: &Inference<'_>) -> Result<(Edits, Expectations), Error> {
    let mut checker = Checker {
        inference,
        usages: Usages::default(),
        edits: Edits::default(),
        literals: Vec::new(),
        rule_constants: Vec::new(),
        grounds: Vec::new(),
        computed: Vec::new(),
        entity_maps: Vec::new(),
        binders: FxHashMap::default(),
        stored: VarSet::default(),
        stored_tuples: FxHashMap::default(),
        repeated: FxHashMap::default(),
    };
    for input in &inference.query.inputs {
        if let Input::Binding(binding, _) = input {
            checker.survey_binding(binding);
        }
    }
    for (clauses, caller) in inference.bodies() {
        visit_clauses(clauses, &mut |clause| checker.survey(clause, caller));
    }
    inference.walk(&mut |scope, siblings, clause| checker.clause(scope, siblings, clause))?;
    for (id, parameters) in std::mem::take(&mut checker.rule_constants) {
        checker.passed_literal(id, checker.usages.expected(parameters));
    }
    checker.check_grounds();
    checker.test_computed();
    let Checker { usages, edits, literals, .. } = checker;
    let inputs = usages.input_tests(inference.query);
    Ok((edits, Expectations { literals, inputs, rule_sources: inference.rule_sources.clone() }))
}

impl<'q> Checker<'_, 'q> {
    /// Notes what must be known about a variable before any of its clauses is checked.
    fn survey(&mut self, clause: &'q Clause, caller: Option<SourceId>) {
        match clause {
            Clause::Pattern(pattern) => {
                visit_vars(clause, &mut |var| self.stored.extend([var]));
                if let Term::Var(var) = pattern.v()
                    && let Some(source) = self.inference.database(pattern.source, caller)
                    && let Some(attribute) = self.inference.attribute_of(pattern, caller)
                    && attribute.tuple.is_some()
                {
                    self.stored_tuples.insert(var, StoredTuple { attribute, source });
                }
            }
            Clause::Function(call, binding) => {
                self.survey_binding(binding);
                for var in binding.vars() {
                    self.binders.entry(var).and_modify(|it| *it = None).or_insert(Some((call, binding)));
                }
                if matches!(call.function, Function::GetElse | Function::GetSome | Function::TxData) {
                    self.stored.extend(binding.vars());
                }
            }
            _ => {}
        }
        let (Clause::Predicate(call) | Clause::Function(call, _)) = clause else { return };
        if TYPE_TESTS.contains(&call.function.name()) {
            self.usages.type_tested.join(&VarSet::from_iter(call.vars()));
        }
        if let Clause::Function(Call { function: Function::Entity, .. }, Binding::Scalar(var)) = clause {
            self.entity_maps.extend(self.database(call, caller).map(|source| (*var, source)));
        }
    }

    fn survey_binding(&mut self, binding: &Binding) {
        if let (Binding::Collection(_) | Binding::Relation(_), Some(first)) = (binding, binding.vars().next())
        {
            self.repeated.extend(binding.vars().map(|var| (var, first)));
        }
    }

    fn clause(&mut self, scope: &Scope<'_>, siblings: &[Clause], clause: &'q Clause) -> Result<(), Error> {
        match clause {
            Clause::Pattern(pattern) => match self.inference.database(pattern.source, scope.caller) {
                Some(source) => return self.pattern(pattern, source, scope),
                None => visit_vars(clause, &mut |var| self.usages.add_open_use(var)),
            },
            Clause::Predicate(call) => return self.call(call, false, scope, siblings),
            Clause::Function(call, binding) => {
                self.binding(call, binding, scope);
                self.convert_defaults(operands::Site { call, scope, is_alternative: true });
                return self.call(call, true, scope, siblings);
            }
            Clause::Rule(call) => self.rule(call, scope),
            Clause::Window(_) => visit_vars(clause, &mut |var| self.usages.add_open_use(var)),
            Clause::Not(_) | Clause::Or(_) | Clause::Optional(_) | Clause::Given(_) => {}
        }
        Ok(())
    }

    fn pattern(&mut self, pattern: &Pattern, source: SourceId, scope: &Scope<'_>) -> Result<(), Error> {
        let span = pattern.at.0;
        for term in [pattern.e(), pattern.tx()] {
            self.entity(term, Expected::new(Use::Entity(source), Subject::Value, span), scope)?;
        }
        if let Term::Var(var) = pattern.a() {
            let expected = Expected::new(Use::Attribute(source), Subject::Value, span);
            self.usages.expect(var, expected, scope.is_alternative);
        }
        let attribute = self.inference.attribute_of(pattern, scope.caller);
        let Some((attribute, ty)) = attribute.and_then(|it| Some((it, it.value_type?))) else {
            if let Term::Var(var) = pattern.v() {
                self.usages.add_open_use(var);
            }
            return Ok(());
        };
        let subject = Subject::Attribute(attribute.ident.clone());
        match pattern.v() {
            value if ty == ValueType::Ref => {
                self.entity(value, Expected::new(Use::Entity(source), subject, span), scope)
            }
            Term::Var(var) => {
                self.joined(var, &subject, ty.into(), scope).map_err(|error| error.at(span))?;
                // A pattern reads an input with a colon as a keyword, and rejects any other string.
                let spelled = if ty == ValueType::Keyword { ValueType::String } else { ty };
                let types = Types::of(&[ty, spelled]);
                let mut expected = Expected::new(Use::Typed(types, Relation::Equality), subject, span);
                if ty == ValueType::Tuple {
                    let stored = StoredTuple { attribute, source };
                    expected.slots = self.slot_types(stored);
                    if let Some(call) = self.tuple(Arg::Var(var)) {
                        let site = operands::Site { call, scope, is_alternative: scope.is_alternative };
                        self.computed_slots(site, var, stored, Relation::Equality)?;
                    }
                }
                self.usages.expect(var, expected, scope.is_alternative);
                Ok(())
            }
            Term::Const(id) => self.stored_literal(id, attribute, ty, source),
            Term::Blank => Ok(()),
        }
    }

    /// Checks a term that must identify an entity.
    fn entity(&mut self, term: Term, expected: Expected, scope: &Scope<'_>) -> Result<(), Error> {
        match term {
            Term::Var(var) => {
                let identifiers =
                    Types::INTEGERS | Types::NAMES | Types::of(&[ValueType::String, ValueType::Symbol]);
                let types = scope.kind(var).types();
                if !types.meets(identifiers) && !scope.is_alternative {
                    let name = self.inference.query.name(var);
                    let error =
                        Error::new(Code::IncomparableTypes, format!("{name} ({types}) is not an entity"));
                    return Err(error
                        .at(expected.span)
                        .hint(format!("use another variable than {name} here")));
                }
                self.usages.expect(var, expected, scope.is_alternative);
            }
            Term::Const(id) if self.constant(id).as_keyword().is_some() => {
                self.literals.push(LiteralTest { form: self.constant(id).clone(), expected: vec![expected] });
            }
            Term::Const(_) | Term::Blank => {}
        }
        Ok(())
    }

    /// Rejects a join of `var` with values of `types` that can never match.
    fn joined(&self, var: VarId, subject: &Subject, types: Types, scope: &Scope<'_>) -> Result<(), Error> {
        // A branch can be meant for other values than those that reach it here.
        let outer = scope.outer.filter(|_| !scope.is_alternative).map(|outer| outer.kind(var));
        for held in [Some(scope.kind(var)), outer].into_iter().flatten().filter_map(|kind| kind.held) {
            if !held.relates_to(types, Relation::Equality) {
                let name = Subject::Variable(self.inference.query.name(var).clone());
                return Err(mismatch((subject, types), (&name, held)));
            }
        }
        Ok(())
    }

    /// Converts the value of a pattern on `attribute`, whose type is `ty`.
    fn stored_literal(
        &mut self,
        id: ConstId,
        attribute: &'q Attribute,
        ty: ValueType,
        source: SourceId,
    ) -> Result<(), Error> {
        let written = self.constant(id);
        let converted = match (&written.node, ty) {
            (Node::Str(text), ValueType::Keyword) if text.starts_with(':') => return Ok(()),
            (Node::Vector(slots) | Node::List(slots), ValueType::Tuple) => {
                self.literal_slots(slots, StoredTuple { attribute, source }, Relation::Equality)?
            }
            _ => converted_or_same(&attribute.ident, written, ty, Relation::Equality)?,
        };
        self.replace_if_changed(id, converted);
        Ok(())
    }

    fn replace_if_changed(&mut self, id: ConstId, form: Edn) {
        let written = self.constant(id);
        if form.to_string() != written.to_string() {
            self.edits.replace(id, written, form);
        }
    }

    /// If an input is among the variables that a call binds, it is compared with the result.
    fn binding(&mut self, call: &'q Call, binding: &Binding, scope: &Scope<'_>) {
        let grounded = self.note_ground(call, binding, scope);
        for (var, kind) in self.inference.results(call, binding, scope) {
            if grounded.has(var) {
                continue;
            }
            self.note_computed(call, var, kind.types(), scope);
            if kind.is_entity || kind.types() == Types::ANY {
                self.usages.add_open_use(var);
            } else {
                let expected =
                    Expected::new(Use::Typed(kind.types(), Relation::Equality), Subject::Value, call.at.0);
                self.usages.expect(var, expected, scope.is_alternative);
            }
        }
    }

    fn call(
        &mut self,
        call: &'q Call,
        is_bound: bool,
        scope: &Scope<'_>,
        siblings: &[Clause],
    ) -> Result<(), Error> {
        // A result that is bound can be one of several alternatives, like a branch.
        let site = operands::Site { call, scope, is_alternative: scope.is_alternative || is_bound };
        let literal =
            |at: usize| if let Arg::Const(id) = call.args[at] { Some(self.constant(id)) } else { None };
        match (call.function, call.function.name()) {
            (_, "=" | "not=" | "distinct?" | ".equals") => return self.equality(site),
            (Function::Compare(_), _) | (_, "compare") => return self.order(site),
            (Function::Query, _) => return self.subquery(call, scope),
            (Function::Missing | Function::GetElse | Function::GetSome, _) => return self.read(call, scope),
            (_, "contains?") if !operands::tests_index(self.inference.query, call, siblings) => {
                return self.membership(site);
            }
            // This is also how `(#{1 2} ?x)` is parsed.
            (_, "get") if literal(0).is_some_and(|form| Types::of_form(form) == Types::KEYED) => {
                call.vars().for_each(|var| self.usages.add_open_use(var));
                return self.membership(site);
            }
            (_, "some" | "every?" | "not-any?" | "not-every?" | "filter" | "remove" | "keep") => {
                self.set_as_predicate(site)?;
            }
            (_, "get") => {
                self.entity_key(call);
                self.key_by_meaning(site);
            }
            (_, "contains?") => self.entity_key(call),
            (_, "nil?") if !is_bound => return self.nil_test(call, scope, siblings),
            // Nil suits every use, so a test for it does not make a value of another type right.
            (_, "nil?" | "some?") => return Ok(()),
            (Function::Fulltext, _) => self.searched(call, scope),
            (_, name) if name == "disj" || name.starts_with("clojure.set/") => self.set_operation(site),
            _ => {}
        }
        call.vars().for_each(|var| self.usages.add_open_use(var));
        Ok(())
    }

    /// Checks `missing?`, `get-else` or `get-some`.
    fn read(&mut self, call: &Call, scope: &Scope<'_>) -> Result<(), Error> {
        let Some(source) = self.database(call, scope.caller) else { return Ok(()) };
        let expected = |usage| Expected::new(usage, Subject::Value, call.at.0);
        for (position, arg) in call.args.iter().enumerate() {
            match *arg {
                Arg::Source(_) => {}
                Arg::Var(var) if position == 1 => {
                    self.usages.expect(var, expected(Use::Entity(source)), scope.is_alternative);
                }
                Arg::Const(id) if position == 1 => {
                    self.entity(Term::Const(id), expected(Use::Entity(source)), scope)?
                }
                Arg::Var(var) if call.function.decides_plan(position) => {
                    self.usages.expect(var, expected(Use::Attribute(source)), scope.is_alternative);
                }
                Arg::Const(id) if call.function.decides_plan(position) => {
                    self.attribute_literal(self.constant(id).clone(), source);
                }
                Arg::Var(default) => self.usages.add_open_use(default),
                Arg::Const(_) => {}
            }
        }
        Ok(())
    }

    /// Checks the attributes of a full-text search.
    fn searched(&mut self, call: &Call, scope: &Scope<'_>) {
        let (Some(source), Arg::Const(id)) = (self.database(call, scope.caller), call.args[1]) else {
            return;
        };
        // A vector can also be the lookup ref of an attribute, so the search itself reports those errors.
        let form = self.constant(id);
        let names = operands::keys(form).unwrap_or_else(|| vec![form]);
        names.into_iter().for_each(|name| self.attribute_literal(name.clone(), source));
    }

    /// Checks the attribute in `(:some/attribute ?entity)`.
    fn entity_key(&mut self, call: &Call) {
        let [Arg::Var(map), Arg::Const(key), ..] = call.args[..] else { return };
        let Some((_, source)) = self.entity_maps.iter().find(|(var, _)| *var == map) else { return };
        let Edn { node: Node::Keyword(name), span } = self.constant(key) else { return };
        let forward = Keyword::new(name.as_str().replacen("/_", "/", 1).trim_start_matches('_'));
        self.attribute_literal(Edn { node: Node::Keyword(forward), span: *span }, *source);
    }

    fn attribute_literal(&mut self, form: Edn, source: SourceId) {
        let expected = vec![Expected::new(Use::Attribute(source), Subject::Value, form.span)];
        self.literals.push(LiteralTest { form, expected });
    }

    /// Rejects `nil?` of a value that a pattern of the same conjunction requires.
    fn nil_test(&self, call: &Call, scope: &Scope<'_>, siblings: &[Clause]) -> Result<(), Error> {
        let Arg::Var(var) = call.args[0] else { return Ok(()) };
        for clause in siblings {
            if let Clause::Pattern(pattern) = clause
                && pattern.v() == Term::Var(var)
                && let Some(Attribute { ident, .. }) = self.inference.attribute_of(pattern, scope.caller)
            {
                let entity =
                    if let Term::Var(e) = pattern.e() { self.inference.query.name(e).as_str() } else { "?e" };
                return Err(Error::new(Code::IncomparableTypes, format!("a value of {ident} is never nil"))
                    .at(call.at.0)
                    .hint(format!("replace the pattern and the test with [(missing? $ {entity} {ident})]")));
            }
        }
        Ok(())
    }

    fn rule(&mut self, call: &RuleCall, scope: &Scope<'_>) {
        let branches = &self.inference.query.rules[call.rule].branches;
        for (at, arg) in call.args.iter().enumerate() {
            let parameters = branches.iter().map(|branch| branch.head[at]);
            match *arg {
                Term::Var(var) => parameters.for_each(|to| self.usages.pass(var, to, scope.is_alternative)),
                Term::Const(id) => self.rule_constants.push((id, parameters.map(|to| (to, false)).collect())),
                Term::Blank => {}
            }
        }
    }

    /// Applies the tests of a subquery to the constants and inputs that it receives. The values of rows are data, which
    /// may match nothing.
    fn subquery(&mut self, call: &Call, scope: &Scope<'_>) -> Result<(), Error> {
        let subquery =
            if let Arg::Const(form) = call.args[0] { self.inference.subqueries.get(&form) } else { None };
        let tests = subquery.map_or(&[][..], |subquery| &subquery.tests);
        for (input, arg) in call.args[1..].iter().enumerate() {
            let test = tests.iter().find(|test| test.input == input && test.part.slot.is_none());
            let mut expected = test.map(|test| test.expected.clone()).unwrap_or_default();
            let is_repeated = test.is_some_and(|test| test.part.is_repeated);
            if is_repeated && expected.iter().any(|it| it.of_elements) {
                expected.clear();
            }
            for it in &mut expected {
                // The position of the use can be in the body of a stored function.
                it.span = call.at.0;
                it.of_elements |= is_repeated;
            }
            match *arg {
                Arg::Var(var) if expected.is_empty() => self.usages.add_open_use(var),
                Arg::Var(var) => {
                    self.passed_variable(var, &expected, scope)?;
                    expected.into_iter().for_each(|it| self.usages.expect(var, it, scope.is_alternative));
                }
                Arg::Const(id) => self.passed_literal(id, expected),
                Arg::Source(_) => {}
            }
        }
        Ok(())
    }

    /// Rejects a variable whose types suit none of the uses in a subquery.
    fn passed_variable(&self, var: VarId, expected: &[Expected], scope: &Scope<'_>) -> Result<(), Error> {
        let held = scope.kind(var).types();
        let is_unsuited = |it: &Expected| matches!(it.usage, Use::Typed(types, relation) if !it.of_elements && !types.relates_to(held, relation));
        match expected {
            [first @ Expected { usage: Use::Typed(types, _), .. }, ..]
                if !scope.is_alternative && expected.iter().all(is_unsuited) =>
            {
                let name = Subject::Variable(self.inference.query.name(var).clone());
                Err(mismatch((&first.subject, *types), (&name, held)).at(first.span))
            }
            _ => Ok(()),
        }
    }

    /// Converts a constant that a rule or a subquery receives, or leaves it to be tested.
    fn passed_literal(&mut self, id: ConstId, expected: Vec<Expected>) {
        let written = self.constant(id);
        if let Some(form) = self.passed_form(written, expected) {
            self.edits.replace(id, written, form);
        }
    }

    /// What replaces `written`, if anything does.
    fn passed_form(&mut self, written: &Edn, expected: Vec<Expected>) -> Option<Edn> {
        let (mut all_types, mut common) = (Types::NONE, Relation::Order);
        for it in &expected {
            match it.usage {
                Use::Typed(types, relation) if !it.of_elements => {
                    all_types = all_types | types;
                    common = if relation == Relation::Equality { relation } else { common };
                }
                _ => all_types = Types::ANY,
            }
        }
        match convert(written, all_types, common) {
            Conversion::To(node) => return Some(Edn::new(node)),
            _ if expected.is_empty() => {}
            _ => self.literals.push(LiteralTest { form: written.clone(), expected }),
        }
        None
    }

    fn constant(&self, id: ConstId) -> &'q Edn {
        self.inference.query.constant(id)
    }

    /// The database that is the first argument of `call`.
    fn database(&self, call: &Call, caller: Option<SourceId>) -> Option<SourceId> {
        let Some(Arg::Source(source)) = call.args.first() else { return None };
        self.inference.database(*source, caller)
    }

    fn expected(&self, usage: Use, other: VarId, span: Span) -> Expected {
        Expected::new(usage, Subject::Variable(self.inference.query.name(other).clone()), span)
    }
}

/// The error for two variables or attributes whose values are never equal.
fn mismatch((x, x_types): (&Subject, Types), (y, y_types): (&Subject, Types)) -> Error {
    let hint = if x_types.relates_to(y_types, Relation::Order) {
        "to compare numbers of different types, bind two variables and write [(== ?x ?y)]".to_owned()
    } else if x_types == ValueType::Ref.into() || y_types == ValueType::Ref.into() {
        "a reference is an entity id, so compare an attribute of that entity".to_owned()
    } else {
        format!("convert {y} to the type {x_types} with a function, or compare another variable")
    };
    Error::new(Code::IncomparableTypes, format!("{x} ({x_types}) cannot be compared with {y} ({y_types})"))
        .hint(hint)
}
