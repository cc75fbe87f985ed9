//! Maps the checks and the `ON DELETE` rules of foreign keys to checked references.

use annals_edn::{Edn, Keyword};

use super::{Origin, Plan};
use crate::catalog::OnDelete;
use crate::selection::{Link, Selected};

/// Marks an import whose key columns are checked. An import that 0.3.0 has begun sends the same transaction.
const CHECKED: &str = "SQL import: key columns are checked";

/// The forms that enforce the foreign keys of an import.
pub struct ReferenceRules {
    references: Vec<Edn>,
    key_checks: Vec<Edn>,
}

/// The values of `:db.ref/target` and `:db.ref/onDelete`.
#[derive(Debug)]
pub(super) struct Rule {
    target: Keyword,
    pub on_delete: &'static str,
}

impl ReferenceRules {
    /// The transactions, of at most `forms` each. A repeated import resends them with the same ids, so released ones must
    /// not change. The checks of key columns therefore follow the rules of the references, which 0.2.0 has sent alone.
    pub fn chunks(&self, forms: usize) -> impl Iterator<Item = &[Edn]> {
        self.references.chunks(forms).chain(self.key_checks.chunks(forms))
    }
}

/// Gives each reference of `plan` its rule, and warns of those that differ from the source.
pub(super) fn add_rules(selection: &[Selected], plan: &mut Plan) {
    for (at, Selected { table, links, .. }) in selection.iter().enumerate() {
        let (name, owner) = (table.label(), plan.tables[at].owner);
        for number in 0..plan.tables[at].attributes.len() {
            let attribute = &plan.tables[at].attributes[number];
            let Origin::Link(link, _) = attribute.origin else { continue };
            let link = &links[link];
            let is_required = link.columns.iter().any(|column| table.columns[*column].is_required);
            let keeps_column =
                plan.tables[at].attributes.iter().any(|other| is_column_of(&other.origin, &link.columns));
            let (on_delete, difference) = match link.on_delete {
                // The row of a join table is the reference.
                OnDelete::Cascade if owner.is_some() => ("remove", None),
                OnDelete::Cascade => ("cascade", None),
                OnDelete::SetNull if !is_required && owner.is_none() => (
                    "remove",
                    keeps_column.then_some(
                        "ON DELETE SET NULL rejects a deletion that does not also retract the key",
                    ),
                ),
                OnDelete::SetDefault => ("reject", Some("ON DELETE SET DEFAULT rejects the deletion")),
                OnDelete::SetNull | OnDelete::Restrict => ("reject", None),
            };
            if let Some(difference) = difference {
                plan.differences.add_rule(&name, format!("{name}.{}: {difference}", attribute.columns));
            }
            plan.tables[at].attributes[number].rule =
                Some(Rule { target: target(selection, plan, link), on_delete });
        }
        if let Some(link) =
            owner.map(|owner| &links[owner]).filter(|link| link.on_delete != OnDelete::Cascade)
        {
            let owner = selection[link.target].table.label();
            plan.differences
                .add_rule(&name, format!("{name}: its rows are deleted with their row of {owner}"));
        }
    }
}

/// An attribute that every target of `link` has: preferably a column of its key, and otherwise a reference in that key.
pub(super) fn target(selection: &[Selected], plan: &Plan, link: &Link) -> Keyword {
    let Selected { table, links, .. } = &selection[link.target];
    let key = table.positions(&link.target_columns).unwrap_or_default();
    let mut attributes = plan.tables[link.target].attributes.iter();
    let replaces_column = |origin: &Origin| matches!(origin, Origin::Link(at, _) if matches!(links[*at].columns[..], [only] if key.contains(&only)));
    let column = attributes.clone().find(|attribute| is_column_of(&attribute.origin, &key));
    let found = column.or_else(|| attributes.find(|attribute| replaces_column(&attribute.origin)));
    // The key may be an excluded column.
    found.map_or_else(|| Keyword::new("db/id"), |attribute| attribute.ident.clone())
}

fn is_column_of(origin: &Origin, columns: &[usize]) -> bool {
    matches!(origin, Origin::Column(at, _) if columns.contains(at))
}

/// The forms that enforce the foreign keys of `plan`, once its rows are imported.
#[must_use]
pub fn reference_rules(plan: &Plan) -> ReferenceRules {
    let attributes = plan.tables.iter().flat_map(|table| &table.attributes);
    let form = |ident: &Keyword, rule: &Rule| {
        let entries = [
            ("db/id", ident.as_str()),
            ("db.ref/target", rule.target.as_str()),
            ("db.ref/onDelete", rule.on_delete),
        ];
        Edn::map(entries.map(|(key, value)| (Edn::keyword(key), Edn::keyword(value))).into())
    };
    let references: Vec<Edn> =
        attributes.filter_map(|attribute| Some(form(&attribute.ident, attribute.rule.as_ref()?))).collect();
    let mark =
        [Edn::keyword("db/add"), Edn::string("annals.tx"), Edn::keyword("db/doc"), Edn::string(CHECKED)];
    let mark = (!references.is_empty()).then(|| Edn::vector(mark.into()));
    ReferenceRules { references, key_checks: plan.key_checks.iter().cloned().chain(mark).collect() }
}
