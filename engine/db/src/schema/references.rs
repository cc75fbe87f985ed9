//! The rules of checked references (docs/design/writing.md#checked-references).
//!
//! Two properties of an attribute declare a rule. They are not built in: the first transaction that uses one installs it,
//! so a database without rules is the same for earlier releases.
//!
//! A new built-in attribute would add facts at t 0, so two releases would return different results at one basis. The
//! target is a keyword and not a reference, so that it can name an attribute of the same transaction.

use std::sync::LazyLock;

use annals_edn::Keyword;

use super::{Attribute, Schema};
use crate::datoms::datom::Datom;
use crate::datoms::id::AttrId;
use crate::datoms::value::{Value, ValueType};
use crate::transaction::REFERENCE_PROPERTIES;

/// The value of `:db.ref/target` that accepts any entity with a fact.
const ANY_TARGET: &str = "db/id";

/// `:db.ref/target` and `:db.ref/onDelete`, without ids.
static PROPERTIES: LazyLock<[Attribute; 2]> = LazyLock::new(|| {
    let keyword = |name| Attribute { value_type: Some(ValueType::Keyword), ..Attribute::unused(name) };
    REFERENCE_PROPERTIES.map(Keyword::new).map(keyword)
});

/// What deleting the target of a reference does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnDelete {
    Remove,
    Reject,
    Cascade,
}

/// The rule of one attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReferenceRule {
    /// the attribute that a target must have; `None` if any will do
    pub(crate) target: Option<AttrId>,
    pub(crate) on_delete: OnDelete,
}

/// The definition of `ident`, if it is one of the two properties.
#[must_use]
pub fn reference_property(ident: &Keyword) -> Option<&'static Attribute> {
    PROPERTIES.iter().find(|property| property.ident == *ident)
}

impl OnDelete {
    pub(crate) fn of(name: &Keyword) -> Option<OnDelete> {
        match name.as_str() {
            "remove" => Some(OnDelete::Remove),
            "reject" => Some(OnDelete::Reject),
            "cascade" => Some(OnDelete::Cascade),
            _ => None,
        }
    }
}

impl Schema {
    /// The ids of `:db.ref/target` and `:db.ref/onDelete`, as far as they are installed.
    pub(crate) fn reference_properties(&self) -> [Option<AttrId>; 2] {
        PROPERTIES.each_ref().map(|property| self.entid(&property.ident)?.as_attr())
    }

    /// Whether a rule has ever been declared. Earlier releases must not open such a database.
    #[must_use]
    pub fn has_reference_properties(&self) -> bool {
        self.reference_properties() != [None, None]
    }

    /// The rule of attribute `a`, if it has one. O(log rules).
    pub(crate) fn reference_rule(&self, a: AttrId) -> Option<ReferenceRule> {
        let [target, on_delete] = self.checks.reference_of(a);
        target.or(on_delete).map(|_| ReferenceRule {
            target: target.and_then(|name| self.reference_target(name)).flatten(),
            on_delete: on_delete.and_then(OnDelete::of).unwrap_or(OnDelete::Remove),
        })
    }

    /// What a value of `:db.ref/target` means, as in [`ReferenceRule::target`]; `None` if it is invalid.
    pub(crate) fn reference_target(&self, name: &Keyword) -> Option<Option<AttrId>> {
        match name.as_str() {
            ANY_TARGET => Some(None),
            _ => self.attribute_of(name).map(|attribute| Some(attribute.id)),
        }
    }

    /// Applies the facts of the two properties. The idents of the same transaction must have been applied.
    pub(super) fn note_references(&mut self, datoms: &[Datom]) {
        let properties = self.reference_properties();
        for added in [false, true] {
            for datom in datoms.iter().filter(|datom| datom.added == added) {
                let property = properties.iter().position(|id| *id == Some(datom.a));
                if let (Some(property), Some(a), Value::Keyword(name)) =
                    (property, datom.e.as_attr(), &datom.v)
                {
                    self.checks.note_reference(property, (a, name.clone()), added);
                }
            }
        }
    }
}
