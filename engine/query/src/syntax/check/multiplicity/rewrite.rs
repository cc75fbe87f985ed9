//! Adds the variables that keep equal values apart to a query.

use annals_edn::{Edn, Symbol};
use rustc_hash::{FxHashMap, FxHashSet};

use super::model::{Place, RowModel, Unnamed};
use crate::functions::window::WindowFunction;
use crate::functions::{Aggregate, Function};
use crate::syntax::ast::{Arg, Binding, Call, Clause, ConstId, Constant, FindElem, Query, Term, Var, VarId};

/// The changes to a query. Its variables are those of the model.
#[derive(Default)]
pub(super) struct Additions {
    /// the blanks and positions that get a variable
    unnamed: Vec<(VarId, Unnamed)>,
    with: Vec<VarId>,
}

/// Rewrites the clauses of a query.
struct Rewriter<'q> {
    query: &'q mut Query,
    /// by the number of a clause: what gets a variable in it, and that variable
    changes: FxHashMap<usize, Vec<(Unnamed, VarId)>>,
    clause_count: usize,
    /// the names that are in use
    names: FxHashSet<Symbol>,
}

impl Additions {
    /// Gives each of `vars` a variable in the query, unless it has one.
    pub(super) fn name(&mut self, model: &RowModel<'_>, vars: &[VarId]) {
        let named = FxHashSet::from_iter(self.named());
        let new = vars.iter().filter(|var| !named.contains(*var));
        self.unnamed.extend(new.filter_map(|var| Some((*var, model.unnamed(*var)?))));
    }

    pub(super) fn add_to_with(&mut self, model: &RowModel<'_>, vars: &[VarId]) {
        self.name(model, vars);
        self.with.extend(vars);
    }

    pub(super) fn named(&self) -> impl Iterator<Item = VarId> + '_ {
        self.unnamed.iter().map(|(var, _)| *var)
    }

    pub(super) fn apply(&self, query: &mut Query) {
        if self.unnamed.is_empty() {
            return query.with.extend(&self.with);
        }
        let mut clauses = std::mem::take(&mut query.clauses);
        let names = query.vars.iter().map(|var| var.name.clone()).collect();
        let mut rewriter = Rewriter { query, changes: FxHashMap::default(), clause_count: 0, names };
        let mut added = FxHashMap::default();
        for (modelled, unnamed) in &self.unnamed {
            let var = rewriter.new_var("?row");
            added.insert(*modelled, var);
            match *unnamed {
                Unnamed::Position(Place::Input(input)) => {
                    rewriter.query.multiplicity.positions.push((input, var))
                }
                Unnamed::Position(Place::Clause(at)) | Unnamed::Blank(Place::Clause(at), _) => {
                    rewriter.changes.entry(at).or_default().push((*unnamed, var));
                }
                Unnamed::Constant | Unnamed::Blank(Place::Input(_), _) => {
                    unreachable!("a constant is determined, and a position stands for the blanks of an input")
                }
            }
        }
        rewriter.conjunction(&mut clauses);
        query.clauses = clauses;
        query.with.extend(self.with.iter().map(|var| *added.get(var).unwrap_or(var)));
    }
}

impl Rewriter<'_> {
    /// Returns the new variables of `clauses`.
    fn conjunction(&mut self, clauses: &mut Vec<Clause>) -> Vec<VarId> {
        let mut added = Vec::new();
        for mut clause in std::mem::take(clauses) {
            let changes = self.changes.remove(&self.clause_count).unwrap_or_default();
            self.clause_count += 1;
            if let Clause::Optional(optional) = &mut clause {
                let outputs = self.conjunction(&mut optional.clauses);
                optional.outputs.extend(&outputs);
                added.extend(outputs);
            }
            let mut following = Vec::new();
            for (unnamed, var) in changes {
                added.push(var);
                match unnamed {
                    Unnamed::Blank(_, index) => name_blank(&mut clause, index, var),
                    _ => following = self.number_list(&mut clause, var, &mut added),
                }
            }
            clauses.push(clause);
            clauses.append(&mut following);
        }
        added
    }

    /// Makes `clause` bind its list as a whole. Returns the clauses that bind each element with its `position`.
    fn number_list(&mut self, clause: &mut Clause, position: VarId, added: &mut Vec<VarId>) -> Vec<Clause> {
        let Clause::Function(call, binding) = clause else { unreachable!("only a function returns a list") };
        let list = self.new_var("?list");
        added.push(list);
        let call_of = |name: &str, args: Vec<Arg>| {
            let function = Function::resolve(&Symbol::new(name), args.len()).expect("it is built in");
            Call { function, args, number: call.number, at: call.at }
        };
        let pair = ConstId(self.query.constants.len() as u32);
        self.query.constants.push(Constant { form: Edn::symbol("vector"), structural: true });
        let numbering = call_of("map-indexed", vec![Arg::Const(pair), Arg::Var(list)]);
        let numbered =
            |element| Clause::Function(numbering, Binding::Relation(vec![Some(position), element]));
        match std::mem::replace(binding, Binding::Scalar(list)) {
            Binding::Collection(element) => vec![numbered(element)],
            Binding::Relation(slots) => {
                let element = self.new_var("?element");
                added.push(element);
                let parts =
                    Clause::Function(call_of("identity", vec![Arg::Var(element)]), Binding::Tuple(slots));
                vec![numbered(Some(element)), parts]
            }
            _ => unreachable!("only a list has positions"),
        }
    }

    /// A variable whose name begins with `stem`, and differs from all others, because hints show it.
    fn new_var(&mut self, stem: &str) -> VarId {
        let var = VarId(self.query.vars.len() as u32);
        let mut name = Symbol::new(stem);
        let mut number = var.0;
        while !self.names.insert(name.clone()) {
            name = Symbol::new(format!("{stem}{number}"));
            number += 1;
        }
        self.query.vars.push(Var { name });
        var
    }
}

fn name_blank(clause: &mut Clause, index: usize, var: VarId) {
    match clause {
        Clause::Pattern(pattern) => {
            pattern.terms.resize(pattern.terms.len().max(index + 1), Term::Blank);
            pattern.terms[index] = Term::Var(var);
        }
        Clause::Rule(call) => call.args[index] = Term::Var(var),
        Clause::Function(_, Binding::Collection(slot)) => *slot = Some(var),
        Clause::Function(_, Binding::Relation(slots)) => {
            slots.resize(slots.len().max(index + 1), None);
            slots[index] = Some(var);
        }
        _ => unreachable!("no other clause has a blank that tells rows apart"),
    }
}

/// Makes the medians of `query` keep their fractions.
pub(super) fn use_exact_medians(query: &mut Query) {
    let of_columns = query.find.elements.iter_mut().filter_map(|element| match element {
        FindElem::Aggregate { aggregate, .. } => Some(aggregate),
        _ => None,
    });
    let of_windows = query.clauses.iter_mut().filter_map(|clause| match clause {
        Clause::Window(over) => match &mut over.window.function {
            WindowFunction::Aggregate(aggregate, _) => Some(aggregate),
            _ => None,
        },
        _ => None,
    });
    for aggregate in of_columns.chain(of_windows).filter(|aggregate| **aggregate == Aggregate::Median) {
        *aggregate = Aggregate::ExactMedian;
    }
}
