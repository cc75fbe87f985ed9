//! Maps a table whose rows become entities.

use std::collections::HashSet;

use annals_edn::Edn;
use annals_files::Unique;

use super::differences::Differences;
use super::{Attribute, Names, Origin, TablePlan, reference_name, word};
use crate::catalog::{Index, IndexKind};
use crate::selection::{Link, Selected};
use crate::survey::Survey;
use crate::value::Scalar;

/// The maximum number of members of a composite.
const MAX_MEMBERS: usize = 8;

pub(super) struct Mapper<'a> {
    pub selection: &'a [Selected],
    pub selected: &'a Selected,
    pub survey: &'a Survey,
    pub namespace: &'a str,
    pub names: &'a mut Names,
    pub differences: &'a mut Differences,
    pub plan: &'a mut TablePlan,
}

impl Mapper<'_> {
    /// With `is_exact`, a column that loses digits or an order keeps its text too.
    pub fn map(mut self, is_exact: bool) {
        let Selected { table, links, .. } = self.selected;
        for (at, column) in table.columns.iter().enumerate() {
            if self.replacement(at).is_none() {
                let origin = Origin::Column(at, self.survey.columns[at].form());
                self.add(&[&word(&column.name, "column")], &[at], origin).doc.clone_from(&column.comment);
            }
        }
        links.iter().enumerate().for_each(|(at, link)| self.add_reference(at, link));
        let (mut indexes, mut seen) = (Vec::from_iter(&table.indexes), HashSet::new());
        indexes.sort_by_key(|index| index.kind);
        indexes
            .into_iter()
            .filter(|index| seen.insert(&index.columns))
            .for_each(|index| self.add_index(index));
        self.add_spec();
        for at in 0..table.columns.len() {
            if is_exact && self.survey.columns[at].needs_exact_text() && self.replacement(at).is_none() {
                self.exact_attribute_of(at);
            }
        }
    }

    fn add(&mut self, names: &[&str], columns: &[usize], origin: Origin) -> &mut Attribute {
        let columns: Vec<&str> =
            columns.iter().map(|at| self.selected.table.columns[*at].name.as_str()).collect();
        let attribute = Attribute::new(self.names.ident(self.namespace, names), columns.join(", "), origin);
        self.plan.attributes.push_mut(attribute)
    }

    /// The link whose reference replaces a column. The column stays if it is the primary key, is part of another
    /// foreign key, or has values that differ from those of their targets.
    fn replacement(&self, column: usize) -> Option<usize> {
        let Selected { table, links, .. } = self.selected;
        let mut using = (0..links.len()).filter(|at| links[*at].columns.contains(&column));
        let only = using.next().filter(|_| using.next().is_none())?;
        let is_key = table.primary_key().and_then(|key| table.positions(key)) == Some(vec![column]);
        (links[only].columns.len() == 1 && self.survey.is_lossless(only) && !is_key).then_some(only)
    }

    fn add_reference(&mut self, at: usize, link: &Link) {
        let (target, column) =
            (&self.selection[link.target].table, &self.selected.table.columns[link.columns[0]]);
        let (stem, whole) = match link.columns.len() {
            1 => (reference_name(&column.name, target), word(&column.name, "id")),
            _ => (word(&target.name, "table"), word(&target.name, "table")),
        };
        let is_replacement = self.replacement(link.columns[0]).is_some();
        let reference = self.add(
            &[&stem, &whole, &format!("{whole}-ref")],
            &link.columns,
            Origin::Link(at, target.label()),
        );
        if is_replacement {
            reference.doc.clone_from(&column.comment);
        }
    }

    /// The position of the attribute that represents a column.
    fn attribute_of(&self, column: usize) -> usize {
        let replacement = self.replacement(column);
        let position = self.plan.attributes.iter().position(|attribute| match attribute.origin {
            Origin::Column(at, _) => at == column,
            Origin::Link(at, _) => replacement == Some(at),
            _ => false,
        });
        position.expect("every column has an attribute")
    }

    /// The same for a part of a key. If distinct cells may have equal values, that is a second attribute with their text.
    fn key_attribute_of(&mut self, column: usize) -> usize {
        let (values, plain) = (&self.survey.columns[column], self.attribute_of(column));
        if self.replacement(column).is_some() || values.can_be_key() {
            return plain;
        }
        let count = self.plan.attributes.len();
        let position = self.exact_attribute_of(column);
        if let Some(Attribute { columns, ident, .. }) = self.plan.attributes.get(count) {
            let table = &self.plan.name;
            let warning =
                format!("{table}.{columns}: its key uses {ident}, which has the text of each value");
            self.differences.warnings.push(warning);
        }
        position
    }

    /// The position of the attribute with the text of a column, which is added if necessary.
    fn exact_attribute_of(&mut self, column: usize) -> usize {
        let origin = Origin::Exact(column, self.survey.columns[column].form().scalar == Scalar::Any);
        self.plan.attributes.iter().position(|attribute| attribute.origin == origin).unwrap_or_else(|| {
            let name = format!("{}-exact", self.plan.attributes[self.attribute_of(column)].ident.name());
            self.add(&[&name], &[column], origin).doc = annals_files::schema::EXACT_DOC.to_owned();
            self.plan.attributes.len() - 1
        })
    }

    fn add_index(&mut self, index: &Index) {
        let label = format!("{} ({})", self.plan.name, index.columns.join(", "));
        let Some(mut columns) = self.selected.table.positions(&index.columns) else {
            let warning = format!("{label}: this key or index has an excluded column");
            return self.differences.add_rule(&self.plan.name, warning);
        };
        let mut unique = match index.kind {
            IndexKind::Primary => Some(Unique::Identity),
            IndexKind::Unique => Some(Unique::Value),
            IndexKind::Plain => None,
        };
        let has_nulls = |at: &usize| !self.selected.table.columns[*at].is_required;
        let warning = match () {
            () if unique.is_none() => None,
            () if columns.len() > MAX_MEMBERS => {
                unique.take().map(|_| "is not unique, because it has more than 8 columns")
            }
            () if self.survey.keys_with_duplicates.contains(&index.columns) => {
                unique.take().map(|_| "is not unique, because several rows differ only by NULLs")
            }
            () if columns.len() > 1 && index.kind == IndexKind::Unique && columns.iter().any(has_nulls) => {
                Some("will treat missing values as equal, unlike NULLs")
            }
            () => None,
        };
        if let Some(warning) = warning {
            self.differences.add_rule(&self.plan.name, format!("{label}: this key {warning}"));
        }
        let members: Vec<usize> = if unique.is_some() {
            columns.iter().map(|at| self.key_attribute_of(*at)).collect()
        } else {
            // An index is useful up to the first column that cannot be part of a tuple.
            let fits = |at: &&usize| {
                let form = self.survey.columns[**at].form();
                self.replacement(**at).is_some() || !(form.is_array || form.scalar == Scalar::Bytes)
            };
            columns.truncate(columns.iter().take_while(fits).count().clamp(1, MAX_MEMBERS));
            columns.iter().map(|at| self.attribute_of(*at)).collect()
        };
        let attribute = self.indexed_attribute(&members, &columns);
        attribute.unique = attribute.unique.or(unique);
        attribute.is_indexed = attribute.unique.is_none() && !matches!(attribute.origin, Origin::Link(..));
    }

    /// The only member, or the composite of several.
    fn indexed_attribute(&mut self, members: &[usize], columns: &[usize]) -> &mut Attribute {
        let idents: Vec<_> = members.iter().map(|at| self.plan.attributes[*at].ident.clone()).collect();
        let name = idents.iter().map(|ident| ident.name()).collect::<Vec<_>>().join("+");
        let origin = Origin::Composite(idents);
        match (members, self.plan.attributes.iter().position(|attribute| attribute.origin == origin)) {
            (&[at], _) | (_, Some(at)) => &mut self.plan.attributes[at],
            _ => self.add(&[&name], columns, origin),
        }
    }

    /// An empty array has no value, so an array is never required.
    fn add_spec(&mut self) {
        let table = &self.selected.table;
        let required = (0..table.columns.len())
            .filter(|at| table.columns[*at].is_required && self.survey.columns[*at].nulls == 0);
        let required =
            required.map(|at| &self.plan.attributes[self.attribute_of(at)]).filter(|it| !it.is_many);
        let required: Vec<Edn> = required.map(|attribute| Edn::keyword(attribute.ident.as_str())).collect();
        let mut entries = Vec::new();
        entries.extend(
            (!table.comment.is_empty())
                .then(|| (Edn::keyword("db/doc"), Edn::string(table.comment.as_str()))),
        );
        entries
            .extend((!required.is_empty()).then(|| (Edn::keyword("db.entity/attrs"), Edn::vector(required))));
        if !entries.is_empty() {
            let ident = self.names.ident(self.namespace, &["spec"]);
            entries.insert(0, (Edn::keyword("db/ident"), Edn::keyword(ident.as_str())));
            self.plan.spec = Some(Edn::map(entries));
        }
    }
}
