//! Removes the literals from queries, pull patterns and plans, so that they can be logged, traced and grouped.
//!
//! A form is kept only in a position where it names something: a variable, a function, a rule or an attribute.
//! Everything else becomes `?`, including a keyword in the position of a value and a constant collection as a whole.

use annals_edn::{Edn, Node, read_one};
use annals_peer::query::functions::Function;
use annals_peer::query::{Explanation, Operator};

use super::truncated;

/// Longer text is not parsed.
const MAX_INPUT_BYTES: usize = 256 << 10;
/// A longer result is truncated.
const MAX_OUTPUT_BYTES: usize = 2 << 10;
/// The sections of a query in map form that consist of names.
const NAME_SECTIONS: [&str; 7] = ["find", "in", "with", "keys", "strs", "syms", "order-by"];
/// The keywords of a window that are syntax.
const WINDOW_KEYWORDS: [&str; 7] =
    ["partition-by", "order-by", "rows", "asc", "desc", "nil-first", "nil-last"];

/// A query or pull pattern on one line, with every literal replaced by `?`, and truncated to 2 KiB. Text that is
/// invalid or longer than 256 KiB yields a placeholder.
#[must_use]
pub fn redacted(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    if text.len() > MAX_INPUT_BYTES {
        return "<too long>".to_owned();
    }
    let Ok(mut form) = read_one(text) else { return "<invalid>".to_owned() };
    query_or_pattern(&mut form);
    truncated(&form.to_string(), MAX_OUTPUT_BYTES)
}

/// A plan without literals. Its descriptions mix constants with prose, so each is rebuilt from the step's clause.
pub(super) fn redacted_plan(mut plan: Explanation) -> Explanation {
    plan.streams = plan.streams.map(|lead| if lead.starts_with('?') { lead } else { "?".to_owned() });
    plan.operators.iter_mut().chain(&mut plan.result).for_each(operator);
    plan
}

fn operator(step: &mut Operator) {
    // A clause that was truncated does not parse, and is omitted.
    let source = step.clause.take().and_then(|text| read_one(&text).ok()).map(|mut form| {
        clause(&mut form);
        form.to_string()
    });
    step.keys.retain(|name| name.starts_with('?'));
    let keys = (step.kind == "hash-join").then(|| format!("on [{}]", step.keys.join(" ")));
    let words = [Some(step.kind), step.index, keys.as_deref(), source.as_deref()];
    step.text = words.into_iter().flatten().collect::<Vec<_>>().join(" ");
    step.range = None;
    step.binds.retain(|name| name.starts_with('?'));
    step.inner.iter_mut().flat_map(|inner| &mut inner.operators).for_each(operator);
}

fn query_or_pattern(form: &mut Edn) {
    match &mut form.node {
        Node::List(items) if items.len() == 2 && symbol(&items[0]) == "quote" => {
            query_or_pattern(&mut items[1])
        }
        Node::Vector(items) | Node::List(items)
            if items.iter().any(|item| matches!(keyword(item), "find" | "where")) =>
        {
            let mut is_where = false;
            for item in items {
                match keyword(item) {
                    "" if is_where => clause(item),
                    "" => columns(item),
                    section => is_where = section == "where",
                }
            }
        }
        Node::Map(sections) => {
            for (key, value) in sections {
                names(key);
                match &mut value.node {
                    Node::Vector(items) | Node::List(items) if keyword(key) == "where" => {
                        items.iter_mut().for_each(clause);
                    }
                    _ if keyword(key) == "query" => query_or_pattern(value),
                    _ if NAME_SECTIONS.contains(&keyword(key)) => columns(value),
                    _ => hide(value),
                }
            }
        }
        _ => names(form),
    }
}

/// A section other than `:where`, or a part of one. The operand of an aggregate can be a call.
fn columns(form: &mut Edn) {
    let (Node::Vector(items) | Node::List(items)) = &mut form.node else { return names(form) };
    let head = items.first().map_or("", symbol);
    if head == "pull" {
        names(form);
    } else if head.is_empty() || is_variable(head) {
        items.iter_mut().for_each(columns);
    } else {
        // In `:in [pattern [?x ...]]` and `:keys [a b]`, the first symbol is not a function.
        for operand in &mut items[1..] {
            if is_call(operand) {
                call(operand);
            } else if operand.as_symbol().is_some() || has_variable(operand) {
                names(operand);
            } else {
                hide(operand);
            }
        }
    }
}

/// A pull pattern or a binding: symbols and keywords are names, except default values.
fn names(form: &mut Edn) {
    match &mut form.node {
        Node::Symbol(_) | Node::Keyword(_) => {}
        Node::Vector(items) | Node::List(items) => {
            for at in 0..items.len() {
                let is_default = (at > 0 && keyword(&items[at - 1]) == "default")
                    || (at == 2 && (symbol(&items[0]) == "default" || items[0].as_str() == Some("default")));
                if is_default { hide(&mut items[at]) } else { names(&mut items[at]) }
            }
        }
        Node::Map(entries) => entries.iter_mut().flat_map(|(key, value)| [key, value]).for_each(names),
        _ => hide(form),
    }
}

fn clause(form: &mut Edn) {
    let is_list = matches!(form.node, Node::List(_));
    let (Node::Vector(items) | Node::List(items)) = &mut form.node else { return hide(form) };
    let sources = usize::from(items.first().is_some_and(|first| symbol(first).starts_with('$')));
    // Another source may be a relation, whose second column holds values.
    let is_database = sources == 0 || symbol(&items[0]) == "$";
    let [head, rest @ ..] = &mut items[sources..] else { return };
    match symbol(head) {
        "not" | "or" | "and" => rest.iter_mut().for_each(clause),
        "not-join" | "or-join" if !rest.is_empty() => {
            names(&mut rest[0]);
            rest[1..].iter_mut().for_each(clause);
        }
        "optional" if are_clauses(rest) => rest.iter_mut().for_each(clause),
        "given" if !rest.is_empty() && are_clauses(&rest[1..]) => {
            term(&mut rest[0]);
            rest[1..].iter_mut().for_each(clause);
        }
        rule if !rule.is_empty() && (is_list || !is_variable(rule)) => rest.iter_mut().for_each(term),
        _ if matches!(head.node, Node::List(_)) || is_call(head) => {
            call(head);
            rest.iter_mut().for_each(names);
        }
        _ => {
            term(head);
            let attributes =
                usize::from(is_database && rest.first().is_some_and(|first| !keyword(first).is_empty()));
            rest[attributes..].iter_mut().for_each(term);
        }
    }
}

/// Distinguishes the body of an `optional` or a `given` from the arguments of a rule that has the same name.
fn are_clauses(forms: &[Edn]) -> bool {
    forms.iter().all(|form| form.as_seq().is_some()) && forms.iter().any(has_variable)
}

fn call(form: &mut Edn) {
    let (Node::List(items) | Node::Vector(items)) = &mut form.node else { return hide(form) };
    let [head, arguments @ ..] = &mut items[..] else { return };
    if head.as_symbol().is_none() {
        // A keyword, a set or a map that is called is a value.
        hide(head);
    }
    let function = symbol(head).rsplit('/').next().unwrap_or_default();
    if function == "over" {
        return window(arguments);
    }
    let takes_data = matches!(function, "q" | "pull");
    for (at, form) in arguments.iter_mut().enumerate() {
        match (function, at) {
            ("q", 0) | ("pull", 1) => query_or_pattern(form),
            ("get-else" | "missing?", 2) | ("get-some", 2..) | ("fulltext", 1)
                if !keyword(form).is_empty() => {}
            ("fulltext", 1) if names_attributes(form) => {}
            _ if takes_data && !has_variable(form) => term(form),
            _ => argument(form),
        }
    }
}

/// The arguments of `over`.
fn window(arguments: &mut [Edn]) {
    for (at, form) in arguments.iter_mut().enumerate() {
        let is_option = WINDOW_KEYWORDS.contains(&keyword(form));
        let is_group = !is_call(form);
        match &mut form.node {
            Node::List(_) if at == 0 => call(form),
            Node::Vector(items) if at > 0 && is_group => window_keys(items),
            _ if is_option => {}
            _ => argument(form),
        }
    }
}

/// The keys of a window or the ends of its frame, in brackets.
fn window_keys(forms: &mut [Edn]) {
    for form in forms {
        if !WINDOW_KEYWORDS.contains(&keyword(form)) {
            argument(form);
        }
    }
}

/// A position that holds a variable, a value or a nested call.
fn argument(form: &mut Edn) {
    if is_call(form) { call(form) } else { term(form) }
}

/// True for a nested call. Without a variable it could be a list of data, unless it starts with a built-in function.
fn is_call(form: &Edn) -> bool {
    let Some([head, arguments @ ..]) = form.as_seq() else { return false };
    let is_list = form.as_list().is_some();
    match head.as_symbol() {
        Some(name) if name.as_str() == "quote" || is_variable(name.as_str()) => false,
        Some(name) => has_variable(form) || (is_list && Function::resolve(name, arguments.len()).is_ok()),
        None => is_list && has_variable(form),
    }
}

fn has_variable(form: &Edn) -> bool {
    symbol(form).starts_with('?') || form.as_seq().unwrap_or_default().iter().any(has_variable)
}

/// Whether `form` is a vector of keywords, or a map of keywords to weights.
fn names_attributes(form: &Edn) -> bool {
    let is_keyword = |form: &Edn| !keyword(form).is_empty();
    match &form.node {
        Node::Vector(items) => items.iter().all(is_keyword),
        Node::Map(entries) => entries
            .iter()
            .all(|(key, weight)| is_keyword(key) && matches!(weight.node, Node::Long(_) | Node::Double(_))),
        _ => false,
    }
}

/// A position that holds a variable or a value.
fn term(form: &mut Edn) {
    if !is_variable(symbol(form)) {
        hide(form);
    }
}

fn is_variable(name: &str) -> bool {
    name.starts_with(['?', '$', '%']) || name == "_"
}

fn hide(form: &mut Edn) {
    *form = Edn::symbol("?");
}

/// The name of a symbol. Empty for any other form.
fn symbol(form: &Edn) -> &str {
    form.as_symbol().map_or("", |symbol| symbol.as_str())
}

/// The name of a keyword. Empty for any other form.
fn keyword(form: &Edn) -> &str {
    form.as_keyword().map_or("", |keyword| keyword.as_str())
}

#[cfg(test)]
mod tests {
    use annals_peer::query::Inner;

    use super::*;

    #[test]
    fn a_keyword_that_is_a_value_never_remains() {
        for clause in [
            "[has-state :secret/a ?e]",
            "[$rel ?name :secret/a]",
            "[(get-else $ :secret/a :a/b :secret/b) ?x]",
            "[(missing? $ :secret/a :a/b)]",
            "[(q {:query [:find ?y :where [?y :a/b]] :args [:secret/a]}) ?x]",
        ] {
            let shape = redacted(&format!("[:find ?e :where {clause}]"));
            assert!(
                !shape.contains("secret") && shape.contains(":a/b") == clause.contains(":a/b"),
                "{shape}"
            );
        }
    }

    #[test]
    fn names_stay_and_literals_go() {
        for (text, expected) in [
            (
                "[:find ?e ; of ana\n :where [?e :a/name \"ana\"] :limit 5]",
                "[:find ?e :where [?e :a/name ?] :limit ?]",
            ),
            (
                "{:find [?e] :where [[$ ?e :a/state :state/ill 7]]}",
                "{:find [?e] :where [[$ ?e :a/state ? ?]]}",
            ),
            (
                "[* (:a/b :default :x :limit 3) (default :a/c y)]",
                "[* (:a/b :default ? :limit ?) (default :a/c ?)]",
            ),
            ("[{:a/friend [:a/name]} {:a/boss 3}]", "[{:a/friend [:a/name]} {:a/boss ?}]"),
            (
                "[:find (sum (if (= ?k :ill) 1 0)) (max 3 ?n) :in [[?k ?n]]]",
                "[:find (sum (if (= ?k ?) ? ?)) (max ? ?n) :in [[?k ?n]]]",
            ),
            (
                "{:find [[(sum (get ?m ana)) ...]] :keys [a b]}",
                "{:find [[(sum (get ?m ?)) ...]] :keys [a b]}",
            ),
            ("[:find \"ana", "<invalid>"),
            ("\"ana\"", "?"),
            ("", ""),
        ] {
            assert_eq!(redacted(text), expected);
        }
    }

    #[test]
    fn every_kind_of_clause_loses_its_literals() {
        for (text, expected) in [
            ("[[:a/mail \"a@b\"] :a/age ?age]", "[? :a/age ?age]"),
            ("[:user/ana ?a ana]", "[? ?a ?]"),
            ("[(ground [1 2 3]) [?x ...]]", "[(ground ?) [?x ...]]"),
            ("[(#{:x :y} ?x)]", "[(? ?x)]"),
            ("[(< ?t #inst \"2020-01-01\")]", "[(< ?t ?)]"),
            ("[(get-else $ ?e :a/b :none) ?v]", "[(get-else $ ?e :a/b ?) ?v]"),
            ("[(get-else $ ?e ?a :none) ?v]", "[(get-else $ ?e ?a ?) ?v]"),
            ("[(q [:find ?x :where [?x :a/b :c]] $) ?r]", "[(q [:find ?x :where [?x :a/b ?]] $) ?r]"),
            (
                "(or-join [?e] (and [?e :a/b :c]) (not [?e _ 1]))",
                "(or-join [?e] (and [?e :a/b ?]) (not [?e _ ?]))",
            ),
            ("($ friend ?e :user/ana)", "($ friend ?e ?)"),
            ("(optional [?e :a/b ?x] [(> ?x 5)])", "(optional [?e :a/b ?x] [(> ?x ?)])"),
            ("(optional [:a/mail :ana] ?e)", "(optional ? ?e)"),
            ("(given ?x [?e :a/b ?x] [?e :a/c :d])", "(given ?x [?e :a/b ?x] [?e :a/c ?])"),
            ("[(> (- ?due (* 2 3)) (:k ?m))]", "[(> (- ?due (* ? ?)) (? ?m))]"),
            ("[[= [get ?m :k] [inc 1]]]", "[[= [get ?m ?] ?]]"),
            ("[(= (quote (ana ?x)) (ana bob))]", "[(= ? ?)]"),
            ("[(inc (get-else $ ?e :a/b 7)) ?x]", "[(inc (get-else $ ?e :a/b ?)) ?x]"),
            ("[(over (rank) :order-by [?a :desc]) ?r]", "[(over (rank) :order-by [?a :desc]) ?r]"),
            (
                "[(over (lag (* 2 ?x) 1 :none) :partition-by ?p :order-by ?x :desc :rows [-6 0]) ?y]",
                "[(over (lag (* ? ?x) ? ?) :partition-by ?p :order-by ?x :desc :rows [? ?]) ?y]",
            ),
        ] {
            assert_eq!(
                redacted(&format!("[:find ?e :where {text}]")),
                format!("[:find ?e :where {expected}]")
            );
        }
    }

    #[test]
    fn the_result_is_bounded() {
        assert_eq!(
            redacted(&format!("[{}]", ":a/é ".repeat(9_000))).len(),
            MAX_OUTPUT_BYTES + '…'.len_utf8()
        );
        assert_eq!(redacted(&" ".repeat(MAX_INPUT_BYTES + 1)), "<too long>");
    }

    #[test]
    fn a_plan_loses_its_literals() {
        let step = |clause: &str, inner| Operator {
            kind: "scan",
            index: Some("avet"),
            text: "scan avet [?e :a/name \"secret\"]".to_owned(),
            clause: Some(clause.to_owned()),
            range: Some(":a/name = \"secret\"".to_owned()),
            binds: vec!["?e".to_owned(), ":secret".to_owned()],
            inner,
            ..Operator::default()
        };
        let inner =
            Inner { label: "with".to_owned(), operators: vec![step("[?e :a/name \"secret…", Vec::new())] };
        let operators = vec![step("[?e :a/name \"secret\"]", vec![inner])];
        let plan =
            Explanation { operators, streams: Some("\"secret\"".to_owned()), ..Explanation::default() };
        let text = redacted_plan(plan).to_string();
        assert!(text.contains("scan avet [?e :a/name ?]") && !text.contains("secret"), "{text}");
    }
}
