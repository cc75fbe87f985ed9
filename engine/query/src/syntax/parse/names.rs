//! Assigns numbers to variables (by scope), data sources, constants and calls.

use annals_edn::{Code, Edn, Error, Span, Symbol};
use rustc_hash::FxHashMap;

use crate::syntax::ast::{ConstId, Constant, Source, SourceId, Var, VarId};

/// The symbol tables, and the parser's current scope.
#[derive(Default)]
pub(crate) struct Names {
    pub(crate) vars: Vec<Var>,
    pub(crate) sources: Vec<Source>,
    pub(crate) constants: Vec<Constant>,
    pub(crate) calls: u32,
    scope: FxHashMap<Symbol, VarId>,
    default: Option<SourceId>,
    /// in a rule's body, where only the caller's source can be read
    in_rule: bool,
    /// the query has a `%` input
    pub(crate) takes_rules: bool,
    /// the variables of `:in` that have one value
    pub(crate) single_inputs: Vec<VarId>,
}

/// The state that is restored when a scope is left.
pub(crate) struct OuterScope {
    scope: FxHashMap<Symbol, VarId>,
    default: Option<SourceId>,
}

impl Names {
    /// Continues a query's numbering, for the rules that are passed with it.
    pub(crate) fn for_rules(vars: Vec<Var>, constants: Vec<Constant>, calls: u32) -> Names {
        let default = Some(SourceId::CALLER);
        Names { vars, constants, calls, default, in_rule: true, takes_rules: true, ..Names::default() }
    }

    /// Whether a vector that starts with this name is a compound clause, such as a `not` or a rule call in square
    /// brackets. Without rules, it is a pattern on a relation that contains symbols.
    pub(crate) fn names_clause(&self, name: &Symbol) -> bool {
        self.takes_rules || matches!(name.as_str(), "not" | "not-join" | "or" | "or-join" | "and")
    }

    /// The variable of that name in this scope.
    pub(crate) fn var(&mut self, name: &Symbol) -> VarId {
        if let Some(known) = self.scope.get(name) {
            return *known;
        }
        let id = VarId(self.vars.len() as u32);
        self.vars.push(Var { name: name.clone() });
        self.scope.insert(name.clone(), id);
        id
    }

    /// The variable of that name, if this scope has it.
    pub(crate) fn known_var(&self, name: &Symbol) -> Option<VarId> {
        self.scope.get(name).copied()
    }

    /// Whether `form` is the variable of an input that has one value.
    pub(crate) fn is_single_input(&self, form: &Edn) -> bool {
        let var = form.as_symbol().and_then(|name| self.known_var(name));
        var.is_some_and(|var| self.single_inputs.contains(&var))
    }

    /// Adds `name` to this scope with its number from another scope.
    pub(crate) fn share(&mut self, name: &Symbol, id: VarId) {
        self.scope.insert(name.clone(), id);
    }

    /// Enters a scope in which no variable is known.
    pub(crate) fn enter(&mut self) -> OuterScope {
        OuterScope { scope: std::mem::take(&mut self.scope), default: self.default }
    }

    /// Leaves a scope.
    pub(crate) fn leave(&mut self, outer: OuterScope) {
        self.scope = outer.scope;
        self.default = outer.default;
    }

    /// A constant.
    pub(crate) fn constant(&mut self, form: &Edn, structural: bool) -> ConstId {
        self.constants.push(Constant { form: form.clone(), structural });
        ConstId(self.constants.len() as u32 - 1)
    }

    /// The number of the next call.
    pub(crate) fn call(&mut self) -> u32 {
        self.calls += 1;
        self.calls - 1
    }

    /// Registers a source.
    pub(crate) fn add_source(&mut self, name: &Symbol, input: usize) -> SourceId {
        let id = SourceId(self.sources.len() as u16);
        self.sources.push(Source { name: name.clone(), input });
        if name.as_str() == "$" {
            self.default = Some(id);
        }
        id
    }

    /// The source of that name.
    pub(crate) fn source(&self, name: &Symbol, span: Span) -> Result<SourceId, Error> {
        if self.in_rule && name.as_str() == "$" {
            return Ok(SourceId::CALLER);
        }
        let found = self.sources.iter().position(|source| source.name == *name);
        found.map(|at| SourceId(at as u16)).ok_or_else(|| {
            let error = Error::new(Code::InvalidDataSource, format!("unknown input {name}")).at(span);
            match self.in_rule {
                true => error.hint("a rule reads the data source that it is called on: ($other rule ?x)"),
                false => error.hint(format!("add {name} to :in")),
            }
        })
    }

    /// The default source, if there is one.
    pub(crate) fn implied(&self) -> Option<SourceId> {
        self.default
    }

    /// The default source, for a clause that requires one.
    pub(crate) fn default_source(&self, span: Span) -> Result<SourceId, Error> {
        self.default.ok_or_else(|| {
            let hint = match self.sources.first() {
                Some(source) => format!("add $ to :in, or specify the data source: {}", source.name),
                None => "add $ to :in".to_owned(),
            };
            Error::new(Code::InvalidDataSource, "the query has no default data source").at(span).hint(hint)
        })
    }

    /// Sets the default source and returns the previous one.
    pub(crate) fn set_default(&mut self, source: Option<SourceId>) -> Option<SourceId> {
        std::mem::replace(&mut self.default, source)
    }
}
