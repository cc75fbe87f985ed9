//! Finds the strongly connected components of the rules, callees first, and checks that no rule recurses through a
//! `not`.

use annals_edn::{Code, Error};

use crate::syntax::ast::{Clause, Query, RuleCall};

/// The maximum nesting of rule calls and clauses, which protects the stack.
const MAX_DEPTH: usize = 420;

/// Sets [`crate::syntax::ast::Rule::component`] and [`crate::syntax::ast::Rule::recursive`].
pub(crate) fn find(query: &mut Query) -> Result<(), Error> {
    let callees: Vec<Vec<usize>> = query
        .rules
        .iter()
        .map(|rule| {
            let mut callees = Vec::new();
            for branch in &rule.branches {
                calls(&branch.clauses, false, &mut |call, _| callees.push(call.rule));
            }
            callees
        })
        .collect();
    let components = components(&callees);
    for (at, rule) in query.rules.iter_mut().enumerate() {
        rule.component = components[at];
        let same = |&callee: &usize| components[callee] == components[at];
        rule.recursive = callees[at].iter().any(same);
    }
    negation(query, &components)?;
    check_depth(query, &components)
}

/// Later stages recurse into rules and into `or` and `not`. A path can pass through every rule of a component.
fn check_depth(query: &Query, components: &[usize]) -> Result<(), Error> {
    let mut rules: Vec<usize> = (0..components.len()).collect();
    rules.sort_unstable_by_key(|at| components[*at]);
    let mut depths = vec![0; rules.len()];
    for component in rules.chunk_by(|x, y| components[*x] == components[*y]) {
        let of_rule = |at: &usize, below: &[usize]| {
            query.rules[*at].branches.iter().map(|branch| depth(&branch.clauses, below)).max().unwrap_or(0)
        };
        let below = component.iter().map(|at| of_rule(at, &depths) - of_rule(at, &[])).max().unwrap_or(0);
        let total = below + component.iter().map(|at| of_rule(at, &[])).sum::<usize>();
        component.iter().for_each(|at| depths[*at] = total);
    }
    if depth(&query.clauses, &depths) <= MAX_DEPTH {
        return Ok(());
    }
    let message = format!("rule calls, or and not together exceed the maximum depth of {MAX_DEPTH}");
    Err(Error::new(Code::QueryTooComplex, message))
}

fn depth(clauses: &[Clause], of_rules: &[usize]) -> usize {
    let below = |clause: &Clause| match clause {
        Clause::Rule(call) => of_rules.get(call.rule).copied(),
        _ => clause.bodies().iter().map(|body| depth(body, of_rules)).max(),
    };
    1 + clauses.iter().filter_map(below).max().unwrap_or(0)
}

/// Calls `visit` for every rule call, with whether it is inside a `not` or an `optional`.
fn calls<'a>(clauses: &'a [Clause], negated: bool, visit: &mut impl FnMut(&'a RuleCall, bool)) {
    for clause in clauses {
        match clause {
            Clause::Rule(call) => visit(call, negated),
            Clause::Not(_) | Clause::Optional(_) => {
                clause.bodies().iter().for_each(|body| calls(body, true, visit))
            }
            _ => clause.bodies().iter().for_each(|body| calls(body, negated, visit)),
        }
    }
}

fn negation(query: &Query, components: &[usize]) -> Result<(), Error> {
    for (at, rule) in query.rules.iter().enumerate() {
        let mut through_not = None;
        for branch in &rule.branches {
            calls(&branch.clauses, false, &mut |call, negated| {
                if negated && components[call.rule] == components[at] {
                    through_not.get_or_insert(call);
                }
            });
        }
        if let Some(call) = through_not {
            let message = format!("rule {} depends on its own negation through {}", rule.name, call.name);
            return Err(Error::new(Code::Unstratifiable, message)
                .at(call.at.0)
                .hint("a rule cannot call itself inside a not or an optional clause"));
        }
    }
    Ok(())
}

/// Iterative Tarjan's algorithm. Returns the component number of each node, with callees numbered before callers.
fn components(callees: &[Vec<usize>]) -> Vec<usize> {
    const NONE: usize = usize::MAX;
    let n = callees.len();
    let (mut index, mut low, mut component) = (vec![NONE; n], vec![0; n], vec![NONE; n]);
    let (mut open, mut next, mut done) = (Vec::new(), 0, 0);
    for start in 0..n {
        if index[start] != NONE {
            continue;
        }
        let mut path = vec![(start, 0)];
        while let Some((node, edge)) = path.pop() {
            if edge == 0 {
                (index[node], low[node]) = (next, next);
                next += 1;
                open.push(node);
            } else {
                // A callee in a finished component must not lower the low link.
                let callee = callees[node][edge - 1];
                if component[callee] == NONE {
                    low[node] = low[node].min(low[callee]);
                }
            }
            if let Some(&callee) = callees[node].get(edge) {
                path.push((node, edge + 1));
                match (index[callee], component[callee]) {
                    (NONE, _) => path.push((callee, 0)),
                    (_, NONE) => low[node] = low[node].min(index[callee]),
                    _ => {}
                }
                continue;
            }
            if low[node] == index[node] {
                while let Some(member) = open.pop() {
                    component[member] = done;
                    if member == node {
                        break;
                    }
                }
                done += 1;
            }
        }
    }
    component
}

#[cfg(test)]
mod tests {
    use super::components;

    #[test]
    fn a_component_has_one_number_and_follows_its_callees() {
        // 0 <-> 1 -> 2, 3 -> 3, 4 -> 0 and 3, 5 alone
        let found = components(&[vec![1], vec![0, 2], vec![], vec![3], vec![0, 3], vec![]]);
        assert_eq!(found[0], found[1]);
        assert!(found[2] < found[0] && found[0] < found[4] && found[3] < found[4]);
        let mut distinct = found.clone();
        distinct.sort_unstable();
        distinct.dedup();
        assert_eq!(distinct, [0, 1, 2, 3, 4]);
    }

    #[test]
    fn a_finished_callee_leaves_its_caller_alone() {
        assert_eq!(components(&[vec![], vec![0], vec![0, 1]]), [0, 1, 2]);
    }
}
