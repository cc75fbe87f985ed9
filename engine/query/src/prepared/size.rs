//! Estimates the memory that prepared queries keep, so that their caches can be bounded in bytes.

use std::sync::Arc;

use annals_edn::{Edn, Node as Form};
use rustc_hash::FxHashSet;

use crate::plan::logical::{LogicalPlan, Node, RuleComponent};
use crate::plan::steps::Plan;

/// The fixed size of a prepared query.
const QUERY_BYTES: usize = 2 << 10;
/// The size of a clause after rules are expanded, or of a step, without its arguments and sets of variables.
const NODE_BYTES: usize = 384;
/// The reference counts of a shared allocation, and its rounding.
const ALLOCATION_BYTES: usize = 32;
/// What is compiled from a form takes up to this many times the memory of the form.
const COPIES: usize = 3;
/// The estimated memory of the compiled form per byte of unparsed text.
pub(crate) const BYTES_PER_TEXT_BYTE: usize = 64;

/// The memory of what is compiled from `form`.
pub(crate) fn compiled_bytes(form: &Edn) -> usize {
    match &form.node {
        Form::Str(text) => text.len() * BYTES_PER_TEXT_BYTE,
        _ => form_bytes(form) * COPIES,
    }
}

fn form_bytes(form: &Edn) -> usize {
    let heap_bytes = match &form.node {
        Form::Str(text) => text.len(),
        Form::Keyword(name) => name.as_str().len(),
        Form::Symbol(name) => name.as_str().len(),
        Form::BigInt(number) => (number.bits() / 8) as usize,
        Form::BigDec(number) => number.digits() as usize,
        Form::List(items) | Form::Vector(items) | Form::Set(items) => items.iter().map(form_bytes).sum(),
        Form::Map(entries) => entries.iter().map(|(key, value)| form_bytes(key) + form_bytes(value)).sum(),
        Form::Tagged(_, inner) => form_bytes(inner),
        _ => return size_of::<Edn>(),
    };
    size_of::<Edn>() + ALLOCATION_BYTES + heap_bytes
}

/// The memory of a logical plan, which can be far larger than its query if that calls rules.
pub(super) fn logic_bytes(logic: &LogicalPlan) -> usize {
    let (stages, mut seen) = (logic.stages.iter().map(|stage| &stage.nodes), FxHashSet::default());
    let nodes: usize = stages.chain([&logic.main]).map(|nodes| nodes_bytes(nodes, &mut seen)).sum();
    QUERY_BYTES + logic.written.len() * NODE_BYTES + nodes
}

/// `seen` has the recursive rules that are counted already.
fn nodes_bytes(nodes: &[Node], seen: &mut FxHashSet<*const RuleComponent>) -> usize {
    let inner_bytes = |node: &Node| -> usize {
        match node {
            Node::Filter(call) | Node::Bind(call, _) => size_of_val(call.args.as_slice()),
            Node::Not(not) => nodes_bytes(&not.body, seen),
            Node::Or(or) => or.branches.iter().map(|branch| nodes_bytes(branch, seen)).sum(),
            Node::Rule(rule) if seen.insert(Arc::as_ptr(&rule.program)) => {
                let branches = rule.program.preds.iter().flat_map(|rule| &rule.branches);
                branches.map(|branch| nodes_bytes(&branch.body, seen)).sum()
            }
            _ => 0,
        }
    };
    nodes.len() * NODE_BYTES + nodes.iter().map(inner_bytes).sum::<usize>()
}

/// The memory of a plan. Each step has a set with one bit per variable.
pub(super) fn plan_bytes(plan: &Plan) -> usize {
    (plan.steps + 1) * (NODE_BYTES + plan.width / 8) + plan.fallback.as_deref().map_or(0, plan_bytes)
}

#[cfg(test)]
mod tests {
    use annals_edn::read_one;

    use crate::prepared::Prepared;
    use crate::run::budget::QueryCtx;
    use crate::values::argument::Argument;

    #[test]
    fn constants_rules_and_plans_count_towards_the_size() {
        let (long, rules) = ("x".repeat(100_000), "[:find ?x :in % :where (rule ?x)]");
        let prepare =
            |query: &str, args: &[Argument]| Prepared::new(&read_one(query).unwrap(), args).unwrap();
        let small = prepare(
            "[:find ?x :in ?y :where [(ground [1 2]) [?x ...]]]",
            &[Argument::Form(read_one("1").unwrap())],
        );
        let unplanned = small.bytes();
        small.explain(&[Argument::Form(read_one("1").unwrap())], None).unwrap();
        assert!(unplanned < small.bytes() && small.bytes() < 20_000, "{unplanned} {}", small.bytes());
        let constant = format!("[:find ?x :in ?y :where [(ground \"{long}\") ?x]]");
        assert!(prepare(&constant, &[Argument::Form(read_one("1").unwrap())]).bytes() > long.len());
        let given = read_one(&format!("[[(rule ?x) [(ground \"{long}\") ?x]]]")).unwrap();
        assert!(prepare(rules, &[Argument::Form(given)]).bytes() > long.len());
    }

    #[test]
    fn each_level_of_nested_queries_counts_once() {
        let innermost = "[:find ?x . :in ?x]".to_owned();
        let query = (0..12)
            .fold(innermost, |inner, _| format!("[:find ?x . :in ?y :where [(q (quote {inner}) ?y) ?x]]"));
        let args = [Argument::Form(read_one("1").unwrap())];
        let prepared = Prepared::new(&read_one(&query).unwrap(), &args).unwrap();
        let before = prepared.bytes();
        assert!(prepared.run(&args, QueryCtx::default()).unwrap().next().unwrap().is_some());
        assert!(before < prepared.bytes() && prepared.bytes() < 1 << 20, "{before} {}", prepared.bytes());
    }
}
