//! Assigns an attribute to each column by its name. The order of the columns never matters.
//!
//! An ident drops the case and punctuation of a column name, so `Price ($)` and `Price (€)` both suggest `price`. Where
//! that could confuse two columns, the declaration records the column name in `:db/doc`, and later imports match it.

use std::collections::{HashMap, HashSet};

use annals_edn::{Code, Error, Keyword};

use crate::names::{Header, folded, slug, symbols};
use crate::schema::Schema;

/// The attribute of a column.
pub struct Assigned {
    /// Its ident. The schema may not have it yet.
    pub ident: Keyword,
    /// It is new, and its ident alone does not identify the column.
    pub records_column: bool,
}

/// An attribute of the namespace, and the column that it was declared for, if that is recorded.
type Candidate<'a> = (&'a Keyword, Option<&'a str>);

/// A column that is named by words instead of an ident.
struct Words<'a> {
    column: &'a str,
    name: &'a str,
    slug: String,
}

/// The attribute of each column, in `namespace` unless the column name is an ident.
///
/// # Errors
/// `INVALID_ARGUMENT` if several columns fit an existing attribute equally well.
pub fn assign<'a>(
    columns: impl Iterator<Item = &'a str>,
    namespace: &str,
    schema: &Schema,
) -> Result<HashMap<&'a str, Assigned>, Error> {
    let (mut assigned, mut words) = (HashMap::new(), Vec::new());
    for column in columns {
        let header = Header::read(column);
        if header.is_attribute() {
            assigned.insert(column, Assigned { ident: Keyword::new(header.name), records_column: false });
        } else if !header.name.is_empty() {
            let slug = Some(slug(header.name)).filter(|slug| !slug.is_empty());
            words.push(Words { column, name: header.name, slug: slug.unwrap_or_else(|| "column".into()) });
        }
    }
    // A column that is spelled exactly like its attribute has the first claim on it.
    words.sort_by_key(|words| (words.name != words.slug, words.column));
    words.dedup_by_key(|words| words.column);
    let taken = assigned.values().map(|assigned| assigned.ident.clone()).collect();
    let mut matcher = Matcher::new(namespace, schema, &words, taken);
    for words in &words {
        let found = match matcher.existing(words)? {
            Some(ident) => Assigned { ident, records_column: false },
            None => matcher.fresh(words),
        };
        matcher.taken.insert(found.ident.clone());
        assigned.insert(words.column, found);
    }
    Ok(assigned)
}

struct Matcher<'a> {
    namespace: &'a str,
    schema: &'a Schema,
    /// By recorded column name.
    recorded: HashMap<&'a str, &'a Keyword>,
    /// By the folded name of their recorded column, or else of their ident.
    candidates: HashMap<String, Vec<Candidate<'a>>>,
    /// The columns by slug.
    slugs: HashMap<&'a str, Vec<&'a str>>,
    /// The number of columns by folded name.
    folds: HashMap<String, usize>,
    /// The last suffix that was tried for each slug.
    suffixes: HashMap<&'a str, usize>,
    taken: HashSet<Keyword>,
}

impl<'a> Matcher<'a> {
    fn new(namespace: &'a str, schema: &'a Schema, words: &'a [Words<'a>], taken: HashSet<Keyword>) -> Self {
        let (mut recorded, mut candidates) = (HashMap::new(), HashMap::<_, Vec<_>>::new());
        let idents = schema.iter().map(|attribute| &attribute.ident);
        let mut idents: Vec<_> = idents.filter(|ident| ident.namespace() == Some(namespace)).collect();
        idents.sort();
        for ident in idents {
            let column = schema.column_of(ident);
            recorded.extend(column.map(|column| (column, ident)));
            let name = column.map(|column| Header::read(column).name);
            candidates.entry(folded(name.unwrap_or(ident.name()))).or_default().push((ident, name));
        }
        let (mut slugs, mut folds) = (HashMap::<_, Vec<_>>::new(), HashMap::new());
        for words in words {
            slugs.entry(words.slug.as_str()).or_default().push(words.column);
            *folds.entry(folded(words.name)).or_default() += 1;
        }
        Matcher { namespace, schema, recorded, candidates, slugs, folds, suffixes: HashMap::new(), taken }
    }

    fn existing(&self, words: &Words<'_>) -> Result<Option<Keyword>, Error> {
        if let Some(ident) = self.recorded.get(words.column) {
            return Ok(Some((*ident).clone()));
        }
        let (fold, signs) = (folded(words.name), symbols(words.name));
        let is_alone = self.folds.get(&fold) == Some(&1);
        let fits = |(ident, column): &&Candidate<'_>| {
            let is_exact = ident.name() == words.slug;
            !self.taken.contains(*ident)
                && match column {
                    Some(column) => is_alone && (symbols(column) == signs || (is_exact && signs.is_empty())),
                    None => is_alone || is_exact,
                }
        };
        let fitting = self.candidates.get(&fold).into_iter().flatten().filter(fits);
        let Some((ident, _)) = fitting.min_by_key(|(ident, _)| ident.name() != words.slug) else {
            return Ok(None);
        };
        // Earlier releases numbered such columns by position, and did not record which one became `name-2`.
        let second = Keyword::new(format!("{}-2", ident.as_str()));
        let is_by_position = self.schema.get(second.as_str()).is_some()
            && self.schema.column_of(&second).is_none()
            && !self.slugs.contains_key(second.name());
        match self.slugs.get(words.slug.as_str()).map(Vec::as_slice) {
            Some([one, other, ..]) if words.name != words.slug || is_by_position => {
                let message = format!("the columns {one:?} and {other:?} both match the attribute {ident}");
                Err(Error::new(Code::InvalidArgument, message).hint(format!(
                    "rename the columns to match their attributes, such as {}, or declare new attributes with \
                     --namespace",
                    ident.as_str()
                )))
            }
            _ => Ok(Some((*ident).clone())),
        }
    }

    /// The first of `price`, `price-2`, … that is neither in use nor the slug of another column.
    fn fresh(&mut self, words: &'a Words<'_>) -> Assigned {
        let slug = words.slug.as_str();
        let suffix = self.suffixes.entry(slug).or_default();
        loop {
            *suffix += 1;
            let name = if *suffix == 1 { slug.to_owned() } else { format!("{slug}-{suffix}") };
            let ident = Keyword::new(format!("{}/{name}", self.namespace));
            let is_reserved = *suffix > 1 && self.slugs.contains_key(name.as_str());
            if !is_reserved && !self.taken.contains(&ident) && self.schema.get(ident.as_str()).is_none() {
                let is_shared = self.slugs.get(slug).is_some_and(|columns| columns.len() > 1);
                let is_implied = folded(words.name) == folded(&name) && symbols(words.name).is_empty();
                return Assigned { ident, records_column: is_shared || !is_implied };
            }
        }
    }
}
