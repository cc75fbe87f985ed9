//! Warnings about likely mistakes in valid requests. Each code has a section in docs/pitfalls.md.
//!
//! A warning is represented as the `STRICT_WARNING` error that it becomes in strict mode, so it has a hint and a span,
//! and is located in its request like any other error.

use crate::{Code, Error};

/// The detail of a warning that holds its code.
pub const WARNING: &str = "warning";

/// The kind of a likely mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WarningCode {
    /// A pull has omitted values because of the default limit.
    PullTruncated,
    /// An aggregate counts equal values once.
    CollapsedDuplicates,
    /// A variable or a clause is not joined with the rest of its query.
    UnjoinedVariable,
    /// The result of a comparison follows from the types of its operands.
    IncomparableTypes,
    /// `contains?` tests the indexes of a vector.
    ContainsOnVector,
    /// A variable within a literal is not replaced by its value.
    VariableInLiteral,
    /// Binding nil drops every row.
    NilBinding,
    /// An attribute that is read does not exist.
    UnknownAttribute,
    /// A part of a pull pattern has no effect.
    IgnoredPullSyntax,
}

impl WarningCode {
    /// All codes.
    pub const ALL: [WarningCode; 9] = [
        WarningCode::PullTruncated,
        WarningCode::CollapsedDuplicates,
        WarningCode::UnjoinedVariable,
        WarningCode::IncomparableTypes,
        WarningCode::ContainsOnVector,
        WarningCode::VariableInLiteral,
        WarningCode::NilBinding,
        WarningCode::UnknownAttribute,
        WarningCode::IgnoredPullSyntax,
    ];

    /// The stable name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            WarningCode::PullTruncated => "PULL_TRUNCATED",
            WarningCode::CollapsedDuplicates => "COLLAPSED_DUPLICATES",
            WarningCode::UnjoinedVariable => "UNJOINED_VARIABLE",
            WarningCode::IncomparableTypes => "INCOMPARABLE_TYPES",
            WarningCode::ContainsOnVector => "CONTAINS_ON_VECTOR",
            WarningCode::VariableInLiteral => "VARIABLE_IN_LITERAL",
            WarningCode::NilBinding => "NIL_BINDING",
            WarningCode::UnknownAttribute => "UNKNOWN_ATTRIBUTE",
            WarningCode::IgnoredPullSyntax => "IGNORED_PULL_SYNTAX",
        }
    }

    /// A warning with this code. `hint` is the correction.
    #[must_use]
    pub fn warning(self, message: impl Into<String>, hint: impl Into<String>) -> Error {
        Error::new(Code::StrictWarning, message).with(WARNING, self.name()).hint(hint.into())
    }
}
