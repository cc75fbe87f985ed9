//! Finds the parts of a pull pattern that select nothing.

use annals_db::Db;
use annals_edn::WarningCode;
use annals_edn::suggest::nearest;
use annals_edn::{Error, Keyword, Span};

use super::spelling::is_typo;
use super::{MAX_WARNINGS, add};
use crate::syntax::pull_pattern::{Ignored, Pattern, Sub};

const OPTIONS: [&str; 5] = ["as", "limit", "default", "xform", "order-by"];

struct PatternChecker<'a> {
    db: &'a Db,
    warnings: Vec<Error>,
    /// The number of unknown attributes so far. Each is compared with the whole schema.
    unknown: usize,
}

/// The warnings about a pull pattern, in the order of its text.
#[must_use]
pub fn pattern_warnings(db: &Db, pattern: &Pattern) -> Vec<Error> {
    let mut checker = PatternChecker { db, warnings: Vec::new(), unknown: 0 };
    checker.pattern(pattern);
    let mut warnings = checker.warnings;
    warnings.sort_by_key(|warning| warning.span().map(|span| span.start));
    match pattern.quoted {
        // Positions within a string are not those of the request.
        Some(string) => warnings.into_iter().map(|warning| warning.without_span().at(string.0)).collect(),
        None => warnings,
    }
}

impl PatternChecker<'_> {
    fn pattern(&mut self, pattern: &Pattern) {
        for ignored in &pattern.ignored {
            match ignored {
                Ignored::Map(at) => {
                    let hint = "enclose the map in a vector: [{:order/customer [:customer/name]}]";
                    self.ignored("a map is not a pull pattern, so it selects nothing".into(), hint, at.0);
                }
                Ignored::Option(name, at) => self.option(name, at.0),
            }
        }
        for spec in &pattern.specs {
            match spec.reverse {
                true => self.attribute(&reversed(&spec.attr), spec.at.0),
                false => self.attribute(&spec.attr, spec.at.0),
            }
            spec.order.attributes.iter().for_each(|(name, at)| self.attribute(name, at.0));
            if let Some(Sub::Pattern(inner)) = &spec.sub {
                self.pattern(inner);
            }
        }
    }

    fn option(&mut self, name: &str, span: Span) {
        let hint = match nearest(name, OPTIONS.into_iter()) {
            Some(near) => format!("did you mean :{near}?"),
            None => {
                "the options are :as, :limit, :order-by, :default and :xform; to filter, use a query".into()
            }
        };
        self.ignored(format!("the pull option :{name} does not exist, so it is ignored"), &hint, span);
    }

    fn attribute(&mut self, name: &Keyword, span: Span) {
        let schema = self.db.schema();
        if matches!(name.as_str(), "db/id" | "*") || schema.attribute_of(name).is_some() {
            return;
        }
        let forward = forward(name);
        let warning = match schema.attribute_of(&forward) {
            Some(attribute) if attribute.is_ref() || attribute.value_type.is_none() => None,
            Some(_) => Some(WarningCode::UnknownAttribute.warning(
                format!("{forward} is not a reference, so {name} selects nothing"),
                format!("find the entities with a pattern: [?e {forward} ?value]"),
            )),
            None => {
                self.unknown += 1;
                (self.unknown <= MAX_WARNINGS).then(|| unknown_attribute(self.db, &forward)).flatten()
            }
        };
        warning.into_iter().for_each(|warning| add(&mut self.warnings, warning.at(span)));
    }

    fn ignored(&mut self, message: String, hint: &str, span: Span) {
        add(&mut self.warnings, WarningCode::IgnoredPullSyntax.warning(message, hint).at(span));
    }
}

/// The warning if an attribute does not exist. If its first use would create it, only a typo gets one.
pub(super) fn unknown_attribute(db: &Db, name: &Keyword) -> Option<Error> {
    if db.schema().entid(name).is_some() || db.schema().entid(&forward(name)).is_some() {
        return None;
    }
    let known = || db.schema().attributes().map(|attribute| attribute.ident.as_str()).chain(["db/id"]);
    let is_reserved = matches!(name.namespace().and_then(|it| it.split('.').next()), Some("db" | "annals"));
    let hint = match known().find(|known| is_typo(name.as_str(), known)) {
        None if is_reserved || !db.options().schema_on_write => return None,
        near => match near.or_else(|| nearest(name.as_str(), known())) {
            Some(near) => format!("did you mean :{near}?"),
            None => "check its spelling, or install it first".to_owned(),
        },
    };
    let message = format!("the attribute {name} does not exist, so no entity has a value");
    Some(WarningCode::UnknownAttribute.warning(message, hint))
}

/// The attribute that `name` follows, in either direction.
fn forward(name: &Keyword) -> Keyword {
    name.name().strip_prefix('_').map_or_else(|| name.clone(), |plain| renamed(name, plain))
}

fn reversed(ident: &Keyword) -> Keyword {
    renamed(ident, &format!("_{}", ident.name()))
}

/// `name` in the namespace of `ident`.
fn renamed(ident: &Keyword, name: &str) -> Keyword {
    Keyword::new(ident.namespace().map_or_else(|| name.to_owned(), |namespace| format!("{namespace}/{name}")))
}
