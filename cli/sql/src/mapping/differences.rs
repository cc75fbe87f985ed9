//! Collects what an import omits or changes: a warning for each, and a name for the final message.

use super::Plan;

/// The maximum number of names in a list.
const LISTED: usize = 12;

/// How the result differs from the source.
#[derive(Clone, Copy)]
pub(crate) enum Difference {
    OmittedData,
    OmittedRule,
    Changed,
}

/// The differences of one import.
#[derive(Debug, Default)]
pub(crate) struct Differences {
    pub warnings: Vec<String>,
    /// For each kind of difference, what has it.
    names: [Vec<String>; 3],
}

impl Differences {
    /// Adds the warning `"{name}: {what}"` about data.
    pub fn add(&mut self, difference: Difference, name: &str, what: &str) {
        self.warnings.push(format!("{name}: {what}"));
        self.name(difference, name.to_owned());
    }

    /// Adds a warning about a constraint, an index or a trigger of `table`.
    pub fn add_rule(&mut self, table: &str, warning: String) {
        self.warnings.push(warning);
        self.name(Difference::OmittedRule, format!("rules of {table}"));
    }

    /// Adds a name whose warning is separate, or not needed.
    pub fn name(&mut self, difference: Difference, name: String) {
        let names = &mut self.names[difference as usize];
        if names.last() != Some(&name) {
            names.push(name);
        }
    }
}

/// What follows the statement that the result matches the source. It is empty if nothing differs.
#[must_use]
pub fn exceptions(plan: &Plan) -> String {
    let [data, rules, changed] = &plan.differences.names;
    let lists = [("omitted", &[&data[..], rules].concat()), ("changed", changed)]
        .map(|(what, names)| (!names.is_empty()).then(|| format!("{what} ({})", listed(names))));
    let lists: Vec<String> = lists.into_iter().flatten().collect();
    if lists.is_empty() { String::new() } else { format!(", except for what was {}", lists.join(" or ")) }
}

fn listed(names: &[String]) -> String {
    let first = names[..names.len().min(LISTED)].join("; ");
    match names.len().saturating_sub(LISTED) {
        0 => first,
        more => format!("{first}; and {more} more"),
    }
}
