//! The fixed ids of the built-in attributes, types and idents, which need no lookup.

use annals_edn::Keyword;

use super::{Cardinality, Unique};
use crate::datoms::id::{AttrId, EntityId, Partition};
use crate::datoms::identity::Options;
use crate::datoms::value::ValueType;

/// The first counter of user-defined schema elements in `:db.part/db`. Lower counters belong to the bootstrap schema.
pub const FIRST_ELEMENT: u32 = 1000;

/// One past the greatest counter of a schema element.
pub const MAX_ELEMENTS: u32 = 1 << 20;

/// The entity counter of a database without transactions.
pub const FIRST_COUNTER: u64 = 1000;

/// The initial entity counter of a schema-on-read database, whose ids count from 1 in the partition of explicit ids.
pub const FIRST_FREE_COUNTER: u64 = 1;

/// `:db.part/db`, the entity whose `:db.install/…` facts list the installed schema elements.
pub const PART_DB: EntityId = element(1);
/// `:db.part/tx`
pub const PART_TX: EntityId = element(2);
/// `:db.part/user`
pub const PART_USER: EntityId = element(3);

macro_rules! attributes {
    ($($name:ident = $id:literal $ident:literal $type:ident $cardinality:ident $($unique:ident)?;)*) => {
        /// The built-in attributes by id.
        pub mod attr {
            use crate::datoms::id::AttrId;
            $(#[doc = concat!("`:", $ident, "`")] pub const $name: AttrId = AttrId($id);)*
        }

        pub(super) const ATTRIBUTES: &[(u32, &str, ValueType, Cardinality, Option<Unique>)] = &[
            $(($id, $ident, ValueType::$type, Cardinality::$cardinality, attributes!(@ $($unique)?)),)*
        ];
    };
    (@) => { None };
    (@ $unique:ident) => { Some(Unique::$unique) };
}

attributes! {
    IDENT = 10 "db/ident" Keyword One Identity;
    VALUE_TYPE = 11 "db/valueType" Ref One;
    CARDINALITY = 12 "db/cardinality" Ref One;
    UNIQUE = 13 "db/unique" Ref One;
    INDEX = 14 "db/index" Boolean One;
    IS_COMPONENT = 15 "db/isComponent" Boolean One;
    NO_HISTORY = 16 "db/noHistory" Boolean One;
    FULLTEXT = 17 "db/fulltext" Boolean One;
    TUPLE_ATTRS = 18 "db/tupleAttrs" Tuple One;
    TUPLE_TYPES = 19 "db/tupleTypes" Tuple One;
    TUPLE_TYPE = 20 "db/tupleType" Keyword One;
    ATTR_PREDS = 21 "db.attr/preds" Symbol Many;
    DOC = 22 "db/doc" String One;
    TX_INSTANT = 23 "db/txInstant" Instant One;
    ENTITY_ATTRS = 24 "db.entity/attrs" Keyword Many;
    ENTITY_PREDS = 25 "db.entity/preds" Symbol Many;
    ENSURE = 26 "db/ensure" Ref Many;
    INSTALL_ATTRIBUTE = 27 "db.install/attribute" Ref Many;
    INSTALL_PARTITION = 28 "db.install/partition" Ref Many;
    ALTER_ATTRIBUTE = 29 "db.alter/attribute" Ref Many;
    TX_ID = 30 "annals.tx/id" Uuid One Identity;
    EXCISE = 31 "db/excise" Ref One;
    FN = 32 "db/fn" String One;
    ENTITY_ALWAYS = 33 "db.entity/always" Keyword Many;
    EXCISE_ATTRS = 34 "db.excise/attrs" Ref Many;
    EXCISE_BEFORE_T = 35 "db.excise/beforeT" Long One;
    EXCISE_BEFORE = 36 "db.excise/before" Instant One;
    EXCISE_PARTS = 37 "annals.excise/parts" Ref Many;
}

/// The last attribute whose facts make up an attribute: `:db/ident` to `:db.attr/preds`.
pub const LAST_PROPERTY: AttrId = attr::ATTR_PREDS;

/// `:db.cardinality/one`
pub const CARDINALITY_ONE: EntityId = element(60);
/// `:db.cardinality/many`
pub const CARDINALITY_MANY: EntityId = element(61);
/// `:db.unique/identity`
pub const UNIQUE_IDENTITY: EntityId = element(62);
/// `:db.unique/value`
pub const UNIQUE_VALUE: EntityId = element(63);
/// `:db/add`
pub const ADD: EntityId = element(70);
/// `:db/retract`
pub const RETRACT: EntityId = element(71);
/// `:db/cas`
pub const CAS: EntityId = element(72);
/// `:db/retractEntity`
pub const RETRACT_ENTITY: EntityId = element(73);

/// Elements that are neither attributes nor types.
pub(super) const IDENTS: &[(EntityId, &str)] = &[
    (PART_DB, "db.part/db"),
    (PART_TX, "db.part/tx"),
    (PART_USER, "db.part/user"),
    (CARDINALITY_ONE, "db.cardinality/one"),
    (CARDINALITY_MANY, "db.cardinality/many"),
    (UNIQUE_IDENTITY, "db.unique/identity"),
    (UNIQUE_VALUE, "db.unique/value"),
    (ADD, "db/add"),
    (RETRACT, "db/retract"),
    (CAS, "db/cas"),
    (RETRACT_ENTITY, "db/retractEntity"),
    (element(74), "db.fn/cas"),
    (element(75), "db.fn/retractEntity"),
    (element(76), "db/force-partition"),
    (element(77), "db/match-partition"),
];

/// Element ids of the types start here; the type's tag is added.
const FIRST_TYPE: u32 = 40;

const fn element(counter: u32) -> EntityId {
    AttrId(counter).entity()
}

/// The element `:db.type/…` of a type.
#[must_use]
pub const fn type_entity(ty: ValueType) -> EntityId {
    element(FIRST_TYPE + ty as u32)
}

/// The type that a `:db.type/…` element stands for.
#[must_use]
pub fn type_of_entity(e: EntityId) -> Option<ValueType> {
    let counter = e.as_attr()?.0.checked_sub(FIRST_TYPE)?;
    ValueType::from_tag(u8::try_from(counter).ok()?)
}

/// A hint that lists the valid elements for an unknown ident, such as `:db.type/int`, or `:long` as the value of
/// `attribute`.
#[must_use]
pub(crate) fn elements_beside(ident: &Keyword, attribute: Option<AttrId>) -> Option<String> {
    let of_attribute = || match attribute? {
        attr::VALUE_TYPE => Some("db.type"),
        attr::CARDINALITY => Some("db.cardinality"),
        attr::UNIQUE => Some("db.unique"),
        _ => None,
    };
    let namespace = of_attribute().or(ident.namespace())?;
    let names = match namespace {
        "db.type" => ValueType::ALL.map(ValueType::name).to_vec(),
        "db.cardinality" => vec!["one", "many"],
        "db.unique" => vec!["identity", "value"],
        _ => return None,
    };
    let all: Vec<String> = names.iter().map(|name| format!(":{namespace}/{name}")).collect();
    let meant = match ident.name() {
        "int" | "integer" | "short" | "number" if namespace == "db.type" => "long",
        "text" | "str" | "varchar" if namespace == "db.type" => "string",
        "bool" if namespace == "db.type" => "boolean",
        "date" | "datetime" | "timestamp" | "inst" if namespace == "db.type" => "instant",
        "decimal" | "numeric" | "money" if namespace == "db.type" => "bigdec",
        "reference" | "entity" if namespace == "db.type" => "ref",
        name if names.contains(&name) => name,
        _ => return Some(format!("valid values are {}", all.join(" "))),
    };
    Some(format!("write :{namespace}/{meant}; valid values are {}", all.join(" ")))
}

impl Options {
    /// The entity counter at t 0.
    #[must_use]
    pub fn first_counter(self) -> u64 {
        if self.schema_on_write { FIRST_COUNTER } else { FIRST_FREE_COUNTER }
    }
}

/// True for idents in a reserved namespace: `db`, `annals`, or one that begins with `db.` or `annals.`.
#[must_use]
pub fn is_reserved(ident: &Keyword) -> bool {
    let namespace = ident.namespace().unwrap_or_default();
    let own =
        |own: &str| namespace.strip_prefix(own).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    own("db") || own("annals")
}

/// The error for a transaction that would install more than [`MAX_ELEMENTS`].
pub(crate) fn no_more_elements() -> annals_edn::Error {
    let message = format!("the database has reached the maximum of {MAX_ELEMENTS} schema elements");
    annals_edn::Error::new(annals_edn::Code::InvalidInstallAttribute, message)
        .with("limit", format!("{MAX_ELEMENTS} schema elements"))
}

/// The partition defined by the schema element `part`, if any. Its number is the element's counter.
#[must_use]
pub fn partition_of_element(part: EntityId) -> Option<Partition> {
    part.as_attr().map(|AttrId(counter)| Partition(counter))
}
