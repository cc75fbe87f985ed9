//! Builds a [`Flow`] from a validated query. Variables are numbered across all scopes.

use std::sync::Arc;

use annals_db::bootstrap::attr;
use annals_db::{Attribute, EntityId, Schema, Value, ValueType};
use annals_edn::{Code, Error, Span};
use rustc_hash::FxHashMap;

use super::{Atom, CallResult, Flow, Form, Site, Variable};
use crate::database_hooks::predicate::call::{CallQuery, Given, Part};
use crate::functions::Function;
use crate::syntax::ast::{
    Arg, Binding, Call, Clause, FindElem, Input, Pattern, Query, RuleCall, Term, VarId, visit_vars,
};
use crate::syntax::check::{CheckedQuery, InputShape, check};
use crate::syntax::parse::parse;
use crate::values::datum::Datum;

/// The maximum number of clauses after inlining.
const MAX_ATOMS: usize = 20_000;
/// The predicates by which a clause can be limited to one type of a claim.
const TYPE_TESTS: [&str; 14] = [
    "string?", "number?", "int?", "integer?", "double?", "decimal?", "boolean?", "keyword?", "uuid?",
    "inst?", "vector?", "set?", "map?", "coll?",
];

/// The numbers of the variables of one query, or of one call of a rule.
struct Scope<'a> {
    query: &'a Query,
    vars: FxHashMap<VarId, VarId>,
    /// the rules that are being inlined
    rules: Vec<usize>,
    /// the variables that the enclosing nested query returns
    returned: Vec<VarId>,
}

struct Flattener<'a> {
    flow: Flow,
    schema: &'a Arc<Schema>,
    /// the number of conjunctions so far
    conjunctions: u32,
    /// whether it has met an `optional`, a `given` or a window
    has_construct: bool,
}

impl Flow {
    /// The flow of `call`, whose forms are numbered.
    ///
    /// # Errors
    /// An invalid query; `QUERY_TOO_COMPLEX`.
    pub(in super::super) fn of(call: &CallQuery, schema: &Arc<Schema>) -> Result<Flow, Error> {
        let query = Query { dialect: call.dialect, ..parse(&call.query)? };
        let mut shapes = vec![InputShape::Db(schema.clone()); call.sources];
        shapes.resize(query.inputs.len(), InputShape::Data);
        shapes[call.rows_input()] = call.rows_shape();
        let checked = &check(&query, Some(&call.rules), &shapes)?;
        let mut flattener =
            Flattener { flow: Flow::default(), schema, conjunctions: 0, has_construct: false };
        let mut scope = Scope::of(&checked.query);
        let site = Site {
            span: Span::NONE,
            is_positive: true,
            is_negative: false,
            depth: 0,
            conjunctions: Vec::new(),
            is_alternative: false,
            is_attribute_named: false,
            guards: Vec::new(),
        };
        flattener.parameters(call, &mut scope, &site);
        flattener.query(checked, &mut scope, &site);
        let mut flow = flattener.flow;
        if flattener.has_construct {
            return Err(crate::database_hooks::predicate::unsupported_construct());
        }
        if flow.atoms.len() > MAX_ATOMS {
            let message = format!("the predicate has more than {MAX_ATOMS} clauses with its rules inlined");
            return Err(Error::new(Code::QueryTooComplex, message));
        }
        flow.drop_tested();
        flow.propagate();
        Ok(flow)
    }
}

impl<'a> Scope<'a> {
    fn of(query: &'a Query) -> Scope<'a> {
        Scope { query, vars: FxHashMap::default(), rules: Vec::new(), returned: Vec::new() }
    }
}

impl Flattener<'_> {
    fn parameters(&mut self, call: &CallQuery, scope: &mut Scope<'_>, site: &Site) {
        let inputs = scope.query.inputs[call.rows_input()..].iter();
        let mut bindings = inputs.filter_map(|input| match input {
            Input::Binding(binding, _) => Some(binding),
            _ => None,
        });
        for (part, var) in call.parts.iter().zip(bindings.next().into_iter().flat_map(Binding::vars).skip(1))
        {
            let var = self.var(var, scope);
            self.flow.parts.push((*part, var));
            let variable = self.flow.var_mut(var);
            (variable.is_parameter, variable.is_any_value) = (true, *part == Part::V);
            variable.is_attribute = *part == Part::A;
            variable.binders.push((0, part.value_type()));
        }
        for (given, binding) in call.given.iter().zip(bindings) {
            let binding = self.binding(binding, scope);
            binding.vars().for_each(|var| self.flow.var_mut(var).is_parameter = true);
            let input = if let Binding::Scalar(var) = binding { var } else { self.blank() };
            if binding != Binding::Scalar(input) {
                self.destructure(input, binding, site);
            }
            let variable = self.flow.var_mut(input);
            (variable.is_fixed, variable.is_claim) = (true, matches!(given, Given::Claim(_)));
            variable.binders.push((0, None));
            self.flow.inputs.push(input);
        }
    }

    fn query(&mut self, checked: &CheckedQuery, scope: &mut Scope<'_>, site: &Site) {
        for given in &checked.given {
            let var = self.var(given.given, scope);
            scope.vars.insert(given.resolved, var);
        }
        self.conjunction(&checked.query.clauses, scope, site);
    }

    fn conjunction(&mut self, clauses: &[Clause], scope: &mut Scope<'_>, outer: &Site) {
        let mut site = outer.clone();
        self.conjunctions += 1;
        site.conjunctions.push(self.conjunctions);
        let clauses = self.written_clauses(clauses, scope);
        clauses.iter().for_each(|clause| self.note_attributes(clause, scope));
        for clause in &clauses {
            if let Clause::Predicate(Call { function, args, .. }) = clause
                && TYPE_TESTS.contains(&function.name())
            {
                site.guards.push((*function, self.arg(args[0], scope)));
            }
            site.is_attribute_named |= self.selects_attribute(clause, scope);
        }
        for clause in clauses {
            if self.flow.atoms.len() <= MAX_ATOMS {
                self.clause(clause, scope, Site { span: clause.span(), ..site.clone() });
            }
        }
    }

    /// `clauses` without those that validation has added, whose results then stand for their arguments.
    fn written_clauses<'c>(&mut self, clauses: &'c [Clause], scope: &mut Scope<'_>) -> Vec<&'c Clause> {
        let mut written = Vec::with_capacity(clauses.len());
        for clause in clauses {
            match clause {
                Clause::Function(call, Binding::Scalar(result)) if call.function.is_adaptation() => {
                    let value = self.arg(call.args[usize::from(call.function.reads())], scope);
                    scope.vars.insert(*result, value);
                }
                // Here the result is the variable that the user wrote.
                Clause::Function(
                    Call { function: Function::REQUIRE_LIKE, args, .. },
                    Binding::Scalar(result),
                ) if let Arg::Var(untested) = args[0] => {
                    let value = self.var(*result, scope);
                    scope.vars.insert(untested, value);
                }
                _ => written.push(clause),
            }
        }
        written
    }

    /// Marks the variables that `clause` binds to an attribute or its name.
    fn note_attributes(&mut self, clause: &Clause, scope: &mut Scope<'_>) {
        let (of, var) = match clause {
            Clause::Pattern(pattern) => match (pattern.e(), pattern.a(), pattern.v()) {
                (_, Term::Var(a), _) => (None, a),
                (Term::Var(e), Term::Const(_), Term::Var(v)) => (Some(e), v),
                _ => return,
            },
            Clause::Function(call, Binding::Scalar(result)) => match call.vars().next() {
                Some(arg) => (Some(arg), *result),
                None => return,
            },
            _ => return,
        };
        if of.map(|of| self.var(of, scope)).is_none_or(|of| self.flow.var(of).is_attribute) {
            let var = self.var(var, scope);
            self.flow.var_mut(var).is_attribute = true;
        }
    }

    /// True if `clause` can limit an attribute to a few. One that only excludes some, or reads a name, does not.
    fn selects_attribute(&mut self, clause: &Clause, scope: &mut Scope<'_>) -> bool {
        let mut vars = Vec::new();
        match clause {
            Clause::Not(_) | Clause::Function(..) => {}
            Clause::Predicate(call) if matches!(call.function.name(), "not=" | "distinct?") => {}
            Clause::Pattern(pattern) if !matches!(pattern.v(), Term::Const(_)) => {
                // A parameter can hold the name.
                let is_known =
                    |var: &VarId| scope.vars.get(var).is_some_and(|var| self.flow.var(*var).is_fixed);
                if let (Term::Var(e), Term::Var(v)) = (pattern.e(), pattern.v()) {
                    vars.extend(is_known(&v).then_some(e));
                }
            }
            _ => visit_vars(clause, &mut |var| vars.push(var)),
        }
        vars.into_iter().any(|var| scope.vars.get(&var).is_some_and(|var| self.flow.var(*var).is_attribute))
    }

    fn clause(&mut self, clause: &Clause, scope: &mut Scope<'_>, site: Site) {
        match clause {
            Clause::Pattern(pattern) => self.pattern(pattern, scope, site),
            Clause::Predicate(call) => self.call(call, None, scope, site),
            Clause::Function(call, binding) => self.call(call, Some(binding), scope, site),
            Clause::Not(not) => {
                let site = Site {
                    is_positive: site.is_negative,
                    is_negative: site.is_positive,
                    depth: site.depth + 1,
                    ..site
                };
                self.conjunction(&not.clauses, scope, &site);
            }
            Clause::Or(or) => {
                let site = Site { is_alternative: site.is_alternative || or.branches.len() > 1, ..site };
                or.branches.iter().for_each(|branch| self.conjunction(branch, scope, &site));
            }
            Clause::Rule(call) => self.rule(call, scope, site),
            Clause::Optional(_) | Clause::Given(_) | Clause::Window(_) => self.has_construct = true,
        }
    }

    fn pattern(&mut self, pattern: &Pattern, scope: &mut Scope<'_>, site: Site) {
        let terms = [0, 1, 2, 3].map(|at| self.term(pattern.term(at), scope));
        let attribute = self.attribute(terms[1]);
        let (entity, value) = (Some(ValueType::Ref), attribute.as_ref().and_then(|a| a.value_type));
        for (var, ty) in terms.iter().zip([entity, entity, value, entity]) {
            self.flow.var_mut(*var).binders.push((site.depth, ty));
        }
        self.flow.var_mut(terms[2]).is_any_value |= !matches!(pattern.a(), Term::Const(_));
        self.flow.reads_names |=
            matches!(pattern.v(), Term::Var(_)) && attribute.as_ref().is_some_and(|a| a.id == attr::IDENT);
        let op = self.term(pattern.op(), scope);
        self.flow.var_mut(op).uses += 1;
        self.add(Form::Pattern { terms, attribute }, site);
    }

    fn call(&mut self, call: &Call, binding: Option<&Binding>, scope: &mut Scope<'_>, site: Site) {
        let (function, is_predicate) = (call.function, binding.is_none());
        let args: Vec<VarId> = call.args.iter().map(|arg| self.arg(*arg, scope)).collect();
        let result = match binding {
            Some(binding) => self.binding(binding, scope),
            None => Binding::Scalar(self.blank()),
        };
        if !is_predicate {
            let (binding, returned) = (result.clone(), scope.returned.clone());
            self.flow.results.push(CallResult { args: args.clone(), binding, returned, site: site.clone() });
        }
        let reads_ident = args.iter().any(|arg| self.attribute(*arg).is_some_and(|a| a.id == attr::IDENT));
        self.flow.reads_names |=
            matches!(function, Function::Ident | Function::Entity) || function.reads() && reads_ident;
        if function == Function::Query
            && let Some(checked) = self.nested_query(call, scope.query)
        {
            return self.nested(&checked, &args[1..], (&result, is_predicate), site);
        }
        let ty = match (function, &result) {
            (Function::GetElse, Binding::Scalar(_)) => self.attribute(args[2]).and_then(|a| a.value_type),
            (Function::Ident, Binding::Scalar(_)) => Some(ValueType::Keyword),
            _ => None,
        };
        result.vars().for_each(|var| self.flow.var_mut(var).binders.push((site.depth, ty)));
        self.add(Form::Call { function, args, result, is_predicate }, site);
    }

    fn rule(&mut self, call: &RuleCall, scope: &mut Scope<'_>, site: Site) {
        let args: Vec<VarId> = call.args.iter().map(|arg| self.term(*arg, scope)).collect();
        if scope.rules.contains(&call.rule) {
            self.flow.recursions.push(self.flow.atoms.len());
            return self.add(Form::Opaque(args), site);
        }
        let branches = &scope.query.rules[call.rule].branches;
        let site = Site { is_alternative: site.is_alternative || branches.len() > 1, ..site };
        for branch in branches {
            let vars = branch.head.iter().copied().zip(args.iter().copied()).collect();
            let rules = [scope.rules.as_slice(), &[call.rule]].concat();
            self.conjunction(
                &branch.clauses,
                &mut Scope { query: scope.query, vars, rules, returned: scope.returned.clone() },
                &site,
            );
        }
    }

    /// The query of a call of `q`; `None` if it is invalid, which fails at run time, or is not a constant.
    fn nested_query(&self, call: &Call, outer: &Query) -> Option<CheckedQuery> {
        let form = |arg: Option<&Arg>| match arg {
            Some(Arg::Const(id)) => Some(outer.constant(*id)),
            _ => None,
        };
        let query = Query { dialect: outer.dialect, ..parse(form(call.args.first())?).ok()? };
        let rules = query.inputs.iter().position(|input| matches!(input, Input::Rules(_)));
        let shape = |arg: &Arg| match arg {
            Arg::Source(_) => InputShape::Db(self.schema.clone()),
            _ => InputShape::Data,
        };
        let shapes: Vec<InputShape> = call.args[1..].iter().map(shape).collect();
        check(&query, rules.and_then(|at| form(call.args.get(at + 1))), &shapes).ok()
    }

    fn nested(&mut self, checked: &CheckedQuery, args: &[VarId], result: (&Binding, bool), site: Site) {
        let (query, (result, is_predicate)) = (&checked.query, result);
        let mut scope = Scope::of(query);
        for (input, arg) in query.inputs.iter().zip(args) {
            match input {
                Input::Binding(Binding::Scalar(var), _) => drop(scope.vars.insert(*var, *arg)),
                Input::Binding(binding, _) => {
                    let binding = self.binding(binding, &mut scope);
                    self.flow.var_mut(*arg).uses += 1;
                    self.destructure(*arg, binding, &site);
                }
                _ => {}
            }
        }
        self.flow.has_pull |=
            query.find.elements.iter().any(|element| matches!(element, FindElem::Pull { .. }));
        self.flow.reads_names |= self.flow.has_pull;
        let columns = result_columns(query, result).filter(|columns| {
            let is_free = |(element, _): (&FindElem, _)| {
                matches!(element, FindElem::Var(var, _) if !scope.vars.contains_key(var))
            };
            query.find.elements.iter().zip(columns).all(is_free)
        });
        // The rows of a query are its solutions. Any other result can also grow when a solution is lost.
        let is_monotonic = columns.is_some() && (!is_predicate || result_is_scalar(query));
        let mut computed: Vec<VarId> = result.vars().filter(|_| columns.is_none()).collect();
        computed.iter().for_each(|var| self.flow.var_mut(*var).binders.push((site.depth, None)));
        for (at, element) in query.find.elements.iter().enumerate() {
            match columns.as_ref().and_then(|columns| *columns.get(at)?) {
                Some(outer) => {
                    scope.vars.insert(element.var(), outer);
                    scope.returned.push(outer);
                    self.flow.omits_rows |= omits_rows(query);
                    self.flow.has_ranking |=
                        omits_rows(query) && self.flow.parts.iter().any(|(_, var)| *var == outer);
                }
                None => computed.push(self.var(element.var(), &mut scope)),
            }
        }
        computed.extend(query.with.iter().map(|var| self.var(*var, &mut scope)).collect::<Vec<_>>());
        if !computed.is_empty() {
            self.add(Form::Opaque(computed), site.clone());
        }
        let (is_positive, is_negative) =
            (site.is_positive || !is_monotonic, site.is_negative || !is_monotonic);
        self.query(checked, &mut scope, &Site { is_positive, is_negative, ..site });
    }

    /// Binds the parts of an input. That is not a use of them.
    fn destructure(&mut self, input: VarId, result: Binding, site: &Site) {
        result.vars().for_each(|var| self.flow.var_mut(var).binders.push((site.depth, None)));
        let form = Form::Call { function: Function::Ground, args: vec![input], result, is_predicate: false };
        self.flow.atoms.push(Atom { form, site: Site { span: Span::NONE, ..site.clone() } });
    }

    fn add(&mut self, form: Form, site: Site) {
        let atom = Atom { form, site };
        atom.vars().into_iter().for_each(|var| self.flow.var_mut(var).uses += 1);
        self.flow.atoms.push(atom);
    }

    /// The attribute that a literal names.
    fn attribute(&self, var: VarId) -> Option<Arc<Attribute>> {
        match self.flow.var(var).literal.as_ref()?.value()? {
            Value::Keyword(ident) => self.schema.attribute_of(ident).cloned(),
            Value::Long(id) => self.schema.attribute(EntityId::from_long(*id)?.as_attr()?).cloned(),
            _ => None,
        }
    }

    fn binding(&mut self, binding: &Binding, scope: &mut Scope<'_>) -> Binding {
        let mut slots = |slots: &[Option<VarId>]| -> Vec<_> {
            slots.iter().map(|slot| slot.map(|var| self.var(var, scope))).collect()
        };
        match binding {
            Binding::Blank => Binding::Blank,
            Binding::Tuple(vars) => Binding::Tuple(slots(vars)),
            Binding::Relation(vars) => Binding::Relation(slots(vars)),
            Binding::Collection(var) => Binding::Collection(slots(&[*var])[0]),
            Binding::Scalar(var) => Binding::Scalar(self.var(*var, scope)),
        }
    }

    fn arg(&mut self, arg: Arg, scope: &mut Scope<'_>) -> VarId {
        match arg {
            Arg::Var(var) => self.var(var, scope),
            Arg::Const(id) => self.term(Term::Const(id), scope),
            Arg::Source(_) => self.blank(),
        }
    }

    fn term(&mut self, term: Term, scope: &mut Scope<'_>) -> VarId {
        match term {
            Term::Var(var) => self.var(var, scope),
            Term::Blank => self.blank(),
            Term::Const(id) => {
                let literal = Datum::from_edn(scope.query.constant(id)).ok();
                self.declare(Variable {
                    is_fixed: literal.is_some(),
                    literal,
                    span: scope.query.constant(id).span,
                    binders: vec![(0, None)],
                    ..Variable::default()
                })
            }
        }
    }

    fn var(&mut self, var: VarId, scope: &mut Scope<'_>) -> VarId {
        let name = scope.query.name(var);
        let declare = || self.declare(Variable { name: Some(name.clone()), ..Variable::default() });
        *scope.vars.entry(var).or_insert_with(declare)
    }

    fn blank(&mut self) -> VarId {
        self.declare(Variable::default())
    }

    fn declare(&mut self, variable: Variable) -> VarId {
        self.flow.variables.push(variable);
        VarId(self.flow.variables.len() as u32 - 1)
    }
}

fn omits_rows(query: &Query) -> bool {
    use crate::syntax::ast::FindShape::{Scalar, Tuple};
    query.limit.is_some() || query.offset > 0 || matches!(query.find.shape, Scalar | Tuple)
}

fn result_is_scalar(query: &Query) -> bool {
    query.find.shape == crate::syntax::ast::FindShape::Scalar
}

/// The variable that receives each column of `query`, if `result` has the shape of its `:find`.
fn result_columns(query: &Query, result: &Binding) -> Option<Vec<Option<VarId>>> {
    use crate::syntax::ast::FindShape::{Collection, Relation, Scalar, Tuple};
    match (query.find.shape, result) {
        _ if query.aggregates() => None,
        (Scalar, Binding::Scalar(var)) => Some(vec![Some(*var)]),
        (Collection, Binding::Collection(var)) => Some(vec![*var]),
        (Tuple, Binding::Tuple(vars)) | (Relation, Binding::Relation(vars)) => Some(vars.clone()),
        _ => None,
    }
}
