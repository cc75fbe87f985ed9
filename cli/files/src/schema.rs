//! Attributes and their types as import and export need them, and the conversion of file values to those types.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::str::FromStr;

use annals_edn::widened;
use annals_edn::{Edn, Keyword, is_name};
use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, ToPrimitive};

use crate::json;
use crate::record::{Datum, ID, NAME_TAG, plain_text};
use crate::spelling::{DayOrder, Decimal, Zone, expected_instant, has_offset, is_rounded};
use crate::spelling::{is_kept_by_double, is_kept_by_float, normalized, trimmed, uuid, yes_or_no};

/// Maximum digits of a number in a file. Parsing takes quadratic time, and a bigint has at most 2,467 digits.
const MAX_DIGITS: usize = 3_000;
/// The prefix of a `:db/doc` that records the name of the attribute's column.
const COLUMN_DOC: &str = "Imported from the column: ";
/// The `:db/doc` of an attribute in which imports keep the exact text of another one.
pub const EXACT_DOC: &str = "The imported values as text, which each import replaces";

/// The value type of an attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    /// any type, as written: an attribute that a schema-on-read database created automatically
    Any,
    /// `:db.type/string`, and so on
    String,
    /// see [`Type::String`]
    Keyword,
    /// see [`Type::String`]
    Symbol,
    /// see [`Type::String`]
    Boolean,
    /// see [`Type::String`]
    Long,
    /// see [`Type::String`]
    Bigint,
    /// see [`Type::String`]
    Double,
    /// see [`Type::String`]
    Float,
    /// see [`Type::String`]
    Bigdec,
    /// see [`Type::String`]
    Instant,
    /// see [`Type::String`]
    Uuid,
    /// see [`Type::String`]
    Uri,
    /// see [`Type::String`]
    Bytes,
    /// see [`Type::String`]
    Ref,
    /// the type of each slot; a single type applies to any number of slots
    Tuple(Vec<Type>),
}

static NAMES: [(&str, Type); 14] = [
    ("string", Type::String),
    ("keyword", Type::Keyword),
    ("symbol", Type::Symbol),
    ("boolean", Type::Boolean),
    ("long", Type::Long),
    ("bigint", Type::Bigint),
    ("double", Type::Double),
    ("float", Type::Float),
    ("bigdec", Type::Bigdec),
    ("instant", Type::Instant),
    ("uuid", Type::Uuid),
    ("uri", Type::Uri),
    ("bytes", Type::Bytes),
    ("ref", Type::Ref),
];

impl Type {
    /// The type of that name: `long`, `tuple[long string]`.
    #[must_use]
    pub fn named(name: &str) -> Option<Type> {
        let simple = |name: &str| {
            NAMES.iter().find(|(known, _)| *known == name).map(|(_, value_type)| value_type.clone())
        };
        match name.strip_prefix("tuple[").and_then(|rest| rest.strip_suffix(']')) {
            Some(slots) => slots.split(' ').map(simple).collect::<Option<Vec<_>>>().map(Type::Tuple),
            None => simple(name),
        }
    }

    /// Converts `datum` to this type; `None` if it does not fit. The plan handles references.
    #[must_use]
    pub fn read(&self, datum: &Datum, spelling: Spelling) -> Option<Edn> {
        let text = match datum {
            Datum::Cell(text) if !matches!(self, Type::Any | Type::String) => trimmed(text),
            Datum::Cell(text) | Datum::Text(text) => text.as_str(),
            _ => return self.read_typed(datum, spelling),
        };
        match self {
            Type::Any | Type::String => Some(Edn::string(text)),
            Type::Keyword => {
                Some(text.strip_prefix(':').unwrap_or(text)).filter(|text| is_name(text)).map(Edn::keyword)
            }
            Type::Symbol => Some(text).filter(|text| is_symbol(text)).map(Edn::symbol),
            Type::Boolean => yes_or_no(text).map(Edn::bool),
            Type::Instant => {
                let (millis, zone) = (expected_instant(text, spelling.dates)?, spelling.zone);
                Some(Edn::instant(if zone.is_utc() || has_offset(text) {
                    millis
                } else {
                    zone.instant(millis)
                }))
            }
            Type::Uuid => uuid(text).map(Edn::uuid),
            Type::Uri => Some(Edn::tagged("uri", Edn::string(text))),
            Type::Bytes => Some(Edn::tagged("bytes", Edn::string(text))),
            Type::Double | Type::Float if unbounded(text).is_some() => unbounded(text).map(Edn::double),
            Type::Tuple(_) => json::value(text)
                .filter(|value| matches!(value, Datum::Many(_)))
                .and_then(|value| self.read(&value, spelling)),
            Type::Ref => None,
            Type::Long | Type::Bigint | Type::Double | Type::Float | Type::Bigdec => {
                let digits =
                    normalized(text, spelling.decimal).filter(|digits| digits.len() <= MAX_DIGITS)?;
                self.read_number(&digits)
            }
        }
    }

    /// Whether converting `datum` to this type loses a digit of a number.
    #[must_use]
    pub fn rounds(&self, datum: &Datum, spelling: Spelling) -> bool {
        let number = match (self, datum) {
            (Type::Double | Type::Float | Type::Tuple(_), Datum::Cell(text) | Datum::Text(text))
                if let Some(list) = json::list(text) =>
            {
                return self.rounds(&list, spelling);
            }
            (Type::Double | Type::Float | Type::Tuple(_), Datum::Many(items)) => {
                let of_item = |at: usize, item: &Datum| match self {
                    Type::Tuple(slots) if !matches!(item, Datum::Many(_)) => {
                        slots.get(at).or(slots.first()).unwrap_or(&Type::Any)
                    }
                    _ => self,
                };
                let mut items = items.iter().enumerate().filter_map(|(at, item)| Some((at, item.as_ref()?)));
                return items.any(|(at, item)| of_item(at, item).rounds(item, spelling));
            }
            (Type::Double | Type::Float, Datum::Cell(text) | Datum::Text(text)) => {
                normalized(trimmed(text), spelling.decimal)
            }
            (Type::Double | Type::Float, Datum::Long(long)) => Some(long.to_string().into()),
            (Type::Float, Datum::Double(double, _)) => Some(format!("{double:e}").into()),
            _ => None,
        };
        number.is_some_and(|it| match self {
            Type::Float => !is_kept_by_float(&it) && it.parse::<f32>().is_ok_and(|x| is_rounded(&it, x)),
            _ => !is_kept_by_double(&it) && it.parse::<f64>().is_ok_and(|x| is_rounded(&it, x)),
        })
    }

    fn read_number(&self, digits: &str) -> Option<Edn> {
        let decimal = || BigDecimal::from_str(digits).ok();
        let whole = || decimal().filter(BigDecimal::is_integer);
        match self {
            Type::Long => digits.parse().ok().or_else(|| whole()?.to_i64()).map(Edn::long),
            Type::Bigint => BigInt::from_str(digits)
                .ok()
                .or_else(|| whole().map(|whole| whole.with_scale(0).into_bigint_and_exponent().0))
                .map(Edn::bigint),
            Type::Bigdec => decimal().map(Edn::bigdec),
            _ => {
                let double = digits.parse().ok().filter(|double: &f64| double.is_finite())?;
                // Narrowing the double rounds a second time, which can select a neighboring float.
                let float = (*self == Type::Float).then(|| digits.parse::<f32>().ok()).flatten();
                Some(Edn::double(float.filter(|&float| float != double as f32).map_or(double, widened)))
            }
        }
    }

    fn read_typed(&self, datum: &Datum, spelling: Spelling) -> Option<Edn> {
        match (self, datum) {
            (Type::Any | Type::Boolean, Datum::Bool(value)) => Some(Edn::bool(*value)),
            (Type::Boolean, Datum::Long(bit @ (0 | 1))) => Some(Edn::bool(*bit == 1)),
            (Type::Any | Type::Long, Datum::Long(long)) => Some(Edn::long(*long)),
            (Type::Any, Datum::Double(double, _)) => Some(Edn::double(*double)),
            (Type::String, _) => plain_text(datum).map(Edn::string),
            (Type::Bigint | Type::Double | Type::Float | Type::Bigdec, Datum::Long(value)) => {
                self.read_number(&value.to_string())
            }
            // A double halfway between two floats has 28 or more trailing zero bits. Round it from its decimal digits.
            (Type::Float, Datum::Double(value, _))
                if value.is_normal() && value.to_bits().trailing_zeros() >= 28 =>
            {
                self.read_number(&format!("{value:e}"))
            }
            (Type::Double | Type::Float, Datum::Double(value, _)) => Some(Edn::double(*value)),
            (Type::Long | Type::Bigint | Type::Bigdec, Datum::Double(..)) => {
                self.read_number(&plain_text(datum)?)
            }
            (Type::Tuple(slots), Datum::Many(items)) => {
                let slot = |at: usize| if slots.len() == 1 { slots.first() } else { slots.get(at) };
                let items = items.iter().enumerate().map(|(at, item)| match item {
                    Some(item) => slot(at)?.read_slot(item, spelling),
                    None => Some(Edn::nil()),
                });
                items.collect::<Option<Vec<_>>>().map(Edn::vector)
            }
            _ => None,
        }
    }

    /// In a tuple, a reference is an id, an ident or a file-local name.
    fn read_slot(&self, datum: &Datum, spelling: Spelling) -> Option<Edn> {
        match (self, datum) {
            (Type::Ref, Datum::Long(id)) => Some(Edn::long(*id)),
            (Type::Ref, Datum::Text(_)) => Type::Keyword.read(datum, spelling),
            (Type::Ref, Datum::Record(record)) => match record.as_slice() {
                [(key, Datum::Text(name))] if &**key == ID => {
                    Some(Edn::tagged(NAME_TAG, Edn::string(name.as_str())))
                }
                _ => None,
            },
            _ => self.read(datum, spelling),
        }
    }

    /// True for the number and date types, whose parsing depends on [`Spelling`].
    #[must_use]
    pub fn is_spelled(&self) -> bool {
        matches!(self, Type::Long | Type::Bigint | Type::Double | Type::Float | Type::Bigdec | Type::Instant)
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Any => f.write_str("any"),
            Type::Tuple(slots) => {
                let slots: Vec<String> = slots.iter().map(Type::to_string).collect();
                write!(f, "tuple[{}]", slots.join(" "))
            }
            simple => {
                f.write_str(NAMES.iter().find(|(_, known)| known == simple).map_or("", |(name, _)| *name))
            }
        }
    }
}

/// Parses non-finite doubles as JSON exports write them.
fn unbounded(text: &str) -> Option<f64> {
    match text {
        "NaN" => Some(f64::NAN),
        "Infinity" => Some(f64::INFINITY),
        "-Infinity" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// A symbol's text must not read back as a number, a keyword or a constant.
fn is_symbol(text: &str) -> bool {
    is_name(text) && annals_edn::read_one(text).is_ok_and(|form| form.as_symbol().is_some())
}

/// How the numbers and dates of one column are parsed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spelling {
    /// numbers
    pub decimal: Decimal,
    /// dates
    pub dates: DayOrder,
    /// times without an offset
    pub zone: Zone,
}

/// The value of `:db/unique`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unique {
    /// an existing value resolves to the entity that has it
    Identity,
    /// an existing value is rejected
    Value,
}

/// An attribute of the database, or one to declare.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attribute {
    /// its name
    pub ident: Keyword,
    /// its value type
    pub value_type: Type,
    /// whether it has cardinality many
    pub many: bool,
    /// whether a value belongs to one entity
    pub unique: Option<Unique>,
    /// whether it is a component
    pub component: bool,
    /// derived from other attributes, so it cannot be assigned
    pub composite: bool,
}

impl Attribute {
    /// Parses an attribute from a pulled map or from transaction data; `None` if the form is not an attribute.
    #[must_use]
    pub fn of(form: &Edn) -> Option<Attribute> {
        let ident = |name: &str| form.get(name).and_then(ident_of);
        let value_type = match ident("db/valueType").map(Keyword::name) {
            Some("tuple") => Type::Tuple(slots(form)),
            Some(name) => Type::named(name)?,
            None => Type::Any,
        };
        Some(Attribute {
            ident: ident("db/ident")?.clone(),
            value_type,
            many: ident("db/cardinality").is_some_and(|many| many.name() == "many"),
            unique: ident("db/unique").map(|unique| match unique.name() {
                "identity" => Unique::Identity,
                _ => Unique::Value,
            }),
            component: form.get("db/isComponent").and_then(Edn::as_bool).unwrap_or_default(),
            composite: form.get("db/tupleAttrs").is_some(),
        })
    }

    /// An attribute with cardinality one and no other properties.
    pub(crate) fn simple(ident: Keyword, value_type: Type) -> Attribute {
        Attribute { ident, value_type, many: false, unique: None, component: false, composite: false }
    }

    /// The pseudo-attribute `:db/id`.
    pub(crate) fn id() -> Attribute {
        Attribute::simple(Keyword::new(ID), Type::Ref)
    }

    /// Transaction data that declares it.
    #[must_use]
    pub fn declaration(&self) -> Edn {
        self.declaration_for(None)
    }

    /// Transaction data that declares it, and records the name of its column if one is given.
    pub(crate) fn declaration_for(&self, column: Option<&str>) -> Edn {
        self.documented(column.map(|column| format!("{COLUMN_DOC}{column}")))
    }

    /// Transaction data that declares it with a `:db/doc`.
    pub(crate) fn documented(&self, doc: Option<String>) -> Edn {
        let key = Edn::keyword;
        let mut entries = vec![(key("db/ident"), Edn::keyword(self.ident.as_str()))];
        let type_named = |value_type: &Type| Edn::keyword(format!("db.type/{value_type}"));
        match &self.value_type {
            Type::Any => {}
            Type::Tuple(slots) => {
                entries.push((key("db/valueType"), Edn::keyword("db.type/tuple")));
                entries.push(match slots.as_slice() {
                    [all] => (key("db/tupleType"), type_named(all)),
                    slots => (key("db/tupleTypes"), Edn::vector(slots.iter().map(type_named).collect())),
                });
            }
            simple => entries.push((key("db/valueType"), type_named(simple))),
        }
        let cardinality = if self.many { "db.cardinality/many" } else { "db.cardinality/one" };
        entries.push((key("db/cardinality"), Edn::keyword(cardinality)));
        if let Some(unique) = self.unique {
            let name = if unique == Unique::Identity { "db.unique/identity" } else { "db.unique/value" };
            entries.push((key("db/unique"), Edn::keyword(name)));
        }
        if self.component {
            entries.push((key("db/isComponent"), Edn::bool(true)));
        }
        entries.extend(doc.map(|doc| (key("db/doc"), Edn::string(doc))));
        Edn::map(entries)
    }
}

/// The ident in a reference: a keyword in transaction data, or a pulled map.
fn ident_of(form: &Edn) -> Option<&Keyword> {
    form.as_keyword().or_else(|| form.get("db/ident")?.as_keyword())
}

fn slots(form: &Edn) -> Vec<Type> {
    let named = |form: &Edn| Type::named(ident_of(form)?.name());
    match form.get("db/tupleTypes").and_then(Edn::as_seq) {
        Some(slots) => slots.iter().filter_map(named).collect(),
        None => form.get("db/tupleType").and_then(named).into_iter().collect(),
    }
}

/// The attributes of a database by ident.
#[derive(Clone, Debug, Default)]
pub struct Schema {
    attributes: HashMap<String, Attribute>,
    /// The column that an attribute was declared for, where its documentation records that.
    columns: HashMap<Keyword, String>,
    /// The attributes whose documentation is [`EXACT_DOC`].
    exact_texts: HashSet<Keyword>,
    /// Those that are named after a former ident, by the current one.
    texts_of_renamed: HashMap<Keyword, Keyword>,
    /// The members of each composite.
    members: BTreeMap<Keyword, Vec<Keyword>>,
    /// The current ident for each former ident that still resolves.
    renamed: BTreeMap<Keyword, Keyword>,
}

impl Schema {
    /// The attributes that these maps describe, as pulled or as transaction data.
    #[must_use]
    pub fn of(forms: &[Edn]) -> Schema {
        let mut schema = Schema::default();
        schema.declare(forms);
        schema
    }

    /// Adds the attributes that these maps describe.
    pub fn declare(&mut self, forms: &[Edn]) {
        for (attribute, form) in forms.iter().filter_map(|form| Some((Attribute::of(form)?, form))) {
            let doc = form.get("db/doc").and_then(Edn::as_str);
            if doc == Some(EXACT_DOC) {
                self.exact_texts.insert(attribute.ident.clone());
            }
            let column = doc.and_then(|doc| doc.strip_prefix(COLUMN_DOC));
            self.columns.extend(column.map(|column| (attribute.ident.clone(), column.to_owned())));
            if let Some(members) = form.get("db/tupleAttrs").and_then(Edn::as_seq) {
                let members = members.iter().filter_map(Edn::as_keyword).cloned().collect();
                self.members.insert(attribute.ident.clone(), members);
            }
            self.insert(attribute);
        }
    }

    /// Records that the ident `former` still resolves to the attribute `current`.
    pub fn add_former_ident(&mut self, former: Keyword, current: Keyword) {
        let text = Keyword::new(format!("{}-exact", former.as_str()));
        if self.exact_texts.contains(&text) {
            self.texts_of_renamed.insert(current.clone(), text);
        }
        self.renamed.insert(former, current);
    }

    /// The attribute that a current or former ident resolves to.
    #[must_use]
    pub fn resolve(&self, ident: &Keyword) -> Option<&Attribute> {
        self.get(self.renamed.get(ident).unwrap_or(ident).as_str())
    }

    /// The current and former idents of the attributes that are `wanted`.
    pub fn idents(&self, wanted: impl Fn(&Attribute) -> bool) -> HashSet<Keyword> {
        let idents = self.iter().map(|attribute| &attribute.ident).chain(self.renamed.keys());
        idents.filter(|ident| self.resolve(ident).is_some_and(&wanted)).cloned().collect()
    }

    /// Adds each renamed attribute under its former ident, unless `is_distinct(former, current)`. Returns those idents.
    pub(crate) fn resolve_former_idents(
        &mut self,
        is_distinct: impl Fn(&Keyword, &Keyword) -> bool,
    ) -> Vec<Keyword> {
        self.renamed.retain(|former, current| !is_distinct(former, current));
        for (former, current) in self.renamed.clone() {
            let Some(attribute) = self.get(current.as_str()).cloned() else { continue };
            self.insert(Attribute { ident: former.clone(), ..attribute });
            let column = self.columns.get(&current).cloned();
            self.columns.extend(column.map(|column| (former, column)));
        }
        self.renamed.keys().cloned().collect()
    }

    /// The composite identity that consists of the attributes `idents`, and those idents in the order of its slots.
    pub(crate) fn composite_identity(&self, idents: &[Keyword]) -> Option<(Keyword, Vec<Keyword>)> {
        let find = |member: &Keyword| {
            idents.iter().find(|ident| self.renamed.get(*ident).unwrap_or(ident) == member).cloned()
        };
        self.members.iter().find_map(|(composite, members)| {
            let is_identity = self.get(composite.as_str())?.unique == Some(Unique::Identity);
            let slots: Vec<Keyword> = members.iter().map(find).collect::<Option<_>>()?;
            (is_identity && slots.len() == idents.len()).then(|| (composite.clone(), slots))
        })
    }

    /// Whether an attribute is a member of a composite.
    pub(crate) fn is_member(&self, ident: &Keyword) -> bool {
        self.members.values().any(|members| members.contains(ident))
    }

    /// The attribute for the exact text of `ident`, if that has the name of a former ident.
    pub(crate) fn exact_text_of_renamed(&self, ident: &Keyword) -> Option<&Keyword> {
        self.texts_of_renamed.get(ident)
    }

    /// Whether an import has declared an attribute for the exact text of another one.
    #[must_use]
    pub fn is_exact_text(&self, ident: &Keyword) -> bool {
        self.exact_texts.contains(self.renamed.get(ident).unwrap_or(ident))
    }

    /// The name of the column that an attribute was declared for, if it is recorded.
    pub(crate) fn column_of(&self, ident: &Keyword) -> Option<&str> {
        self.columns.get(ident).map(String::as_str)
    }

    /// The attribute of that ident, without colon.
    #[must_use]
    pub fn get(&self, ident: &str) -> Option<&Attribute> {
        self.attributes.get(ident)
    }

    /// Adds an attribute.
    pub fn insert(&mut self, attribute: Attribute) {
        self.attributes.insert(attribute.ident.as_str().to_owned(), attribute);
    }

    /// All attributes, in arbitrary order.
    pub fn iter(&self) -> impl Iterator<Item = &Attribute> {
        self.attributes.values()
    }
}

impl FromIterator<Attribute> for Schema {
    fn from_iter<I: IntoIterator<Item = Attribute>>(attributes: I) -> Schema {
        let mut schema = Schema::default();
        attributes.into_iter().for_each(|attribute| schema.insert(attribute));
        schema
    }
}

#[cfg(test)]
mod tests;
