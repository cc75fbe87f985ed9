//! What the user selects.

use annals_files::Type;
use annals_files::spelling::Zone;

/// What the user selects.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// The tables to import, or those of a schema as `schema.*`; all if empty.
    pub tables: Vec<String>,
    /// The tables and schemas, and the columns as `table.column`, to omit.
    pub excluded: Vec<String>,
    /// The type for a `table.column`.
    pub types: Vec<(String, Type)>,
    /// The arrays, as `table.column`, that get cardinality many even if they do not ascend.
    pub arrays: Vec<String>,
    /// The server accepts larger values and transactions than by default.
    pub has_raised_limits: bool,
    /// Foreign keys and `NOT NULL` are not enforced.
    pub omits_constraints: bool,
    /// The zone of times without an offset.
    pub zone: Zone,
}

impl Options {
    /// Whether the table that has these `names` is imported.
    pub(crate) fn selects(&self, names: &[String]) -> bool {
        let is_in = |list: &[String]| names.iter().any(|name| list.contains(name));
        (self.tables.is_empty() || is_in(&self.tables)) && !is_in(&self.excluded)
    }

    /// The type that the user has chosen for `table.column`.
    pub(crate) fn type_of(&self, column: &str) -> Option<&Type> {
        self.types.iter().find(|(name, _)| name == column).map(|(_, chosen)| chosen)
    }
}
