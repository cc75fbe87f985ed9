//! Formats the steps of a plan with their input and output row counts, for `--stats`.

use std::fmt::Write;

use annals_client::Edn;
use annals_edn::counted;

/// One line per step, with nested steps indented. `plan` is the EDN form of an explanation.
pub fn lines(plan: &Edn) -> String {
    let mut text = String::new();
    if let Some(run) = plan.get("run") {
        let count = |name| run.get(name).map_or_else(|| "0".to_string(), Edn::to_string);
        let _ = writeln!(text, "{} read, {} produced", counted(count("datoms"), "row"), count("produced"));
    }
    for part in ["operators", "result"] {
        all(&mut text, plan.get(part), 0);
    }
    text
}

fn all(text: &mut String, operators: Option<&Edn>, depth: usize) {
    for operator in operators.and_then(Edn::as_vector).unwrap_or_default() {
        line(text, operator, depth);
        for inner in operator.get("inner").and_then(Edn::as_vector).unwrap_or_default() {
            all(text, inner.get("operators"), depth + 1);
        }
    }
}

fn line(text: &mut String, operator: &Edn, depth: usize) {
    let step = operator.get("step").map_or_else(|| "=>".to_string(), |step| format!("#{step}"));
    let [what, clause] =
        ["text", "clause"].map(|name| operator.get(name).and_then(Edn::as_str).unwrap_or_default());
    let _ = write!(text, "{}{step} {what}", "  ".repeat(depth));
    if let Some(actual) = operator.get("actual") {
        let count = |name| actual.get(name).map_or_else(|| "?".to_string(), Edn::to_string);
        let _ = write!(text, ": {} -> {}", count("in"), counted(count("out"), "row"));
    }
    if !clause.is_empty() && !what.contains(clause) {
        let _ = write!(text, ", from {clause}");
    }
    text.push('\n');
}

#[cfg(test)]
mod tests {
    use annals_edn::read_one;

    use super::*;

    #[test]
    fn steps_name_clauses_and_rows() {
        let plan = "{:run {:datoms 3 :produced 4}
                     :operators [{:step 1 :text \"filter (< ?x 2)\" :clause \"[(< ?x 2)]\" :actual {:in 3 :out 1}
                                  :inner [{:label \"body\" :operators [{:step 0 :text \"scan [?e :a ?x]\"
                                                                       :clause \"[?e :a ?x]\"}]}]}]
                     :result [{:text \"sort\" :actual {:in 1 :out 1}}]}";
        let text = lines(&read_one(plan).unwrap());
        let expected = "3 rows read, 4 produced\n#1 filter (< ?x 2): 3 -> 1 row, from [(< ?x 2)]\n  #0 scan [?e :a ?x]\n\
                        => sort: 1 -> 1 row\n";
        assert_eq!(text, expected);
    }
}
