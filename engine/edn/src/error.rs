//! The error type that all crates share. An error has a [`Kind`] that tells the caller how to react, a [`Code`] that
//! identifies the cause, and a message. It can also have a hint, and the [`Span`] of the invalid source text.

mod code;

use std::borrow::Cow;
use std::fmt;

use crate::tree::Span;
pub use code::Code;

/// The anomaly category of an error, which tells the caller how to react. It determines the gRPC status and the exit
/// code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// The service is unavailable. The same request may succeed later.
    Unavailable,
    /// The request was cancelled or exceeded its deadline.
    Interrupted,
    /// The request is invalid, and retrying it will not help.
    Incorrect,
    /// The caller is not authorized.
    Forbidden,
    /// This version does not support the operation.
    Unsupported,
    /// The requested resource does not exist.
    NotFound,
    /// The request conflicts with the current state, as with a failed compare-and-swap or a uniqueness violation.
    Conflict,
    /// An internal error or data corruption.
    Fault,
    /// A resource limit was reached. A retry helps only if the limit is shared with other requests.
    Busy,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Kind; 9] = [
        Kind::Unavailable,
        Kind::Interrupted,
        Kind::Incorrect,
        Kind::Forbidden,
        Kind::Unsupported,
        Kind::NotFound,
        Kind::Conflict,
        Kind::Fault,
        Kind::Busy,
    ];

    /// The exit code of a process that fails with this kind: 10 to 18, in declaration order.
    #[must_use]
    pub fn exit_code(self) -> u8 {
        match self {
            Kind::Unavailable => 10,
            Kind::Interrupted => 11,
            Kind::Incorrect => 12,
            Kind::Forbidden => 13,
            Kind::Unsupported => 14,
            Kind::NotFound => 15,
            Kind::Conflict => 16,
            Kind::Fault => 17,
            Kind::Busy => 18,
        }
    }

    /// The anomaly category's name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Kind::Unavailable => "unavailable",
            Kind::Interrupted => "interrupted",
            Kind::Incorrect => "incorrect",
            Kind::Forbidden => "forbidden",
            Kind::Unsupported => "unsupported",
            Kind::NotFound => "not-found",
            Kind::Conflict => "conflict",
            Kind::Fault => "fault",
            Kind::Busy => "busy",
        }
    }

    /// A short description of this kind for users.
    #[must_use]
    pub fn meaning(self) -> &'static str {
        match self {
            Kind::Unavailable => "The service is unavailable. The same request may succeed later.",
            Kind::Interrupted => "The request was cancelled or exceeded its deadline before it completed.",
            Kind::Incorrect => "The request is invalid. Correct it before retrying.",
            Kind::Forbidden => "The caller is not authorized to perform this operation.",
            Kind::Unsupported => "This version does not support the operation.",
            Kind::NotFound => "The requested resource does not exist.",
            Kind::Conflict => {
                "The request conflicts with the current state. Read the state again before deciding \
                 whether to retry."
            }
            Kind::Fault => "An internal error or data corruption occurred on the server.",
            Kind::Busy => {
                "A resource limit was reached. Retry `OVERLOADED` and `DISK_FULL` after a delay; for any other code, \
                 reduce the request."
            }
        }
    }
}

/// An error reported to callers and users. It is one pointer wide: creating it allocates, but moving it does not.
#[derive(Clone)]
pub struct Error(Box<Inner>);

#[derive(Clone)]
struct Inner {
    code: Code,
    message: String,
    span: Option<Span>,
    hint: Option<String>,
    details: Vec<(Cow<'static, str>, String)>,
}

impl Error {
    /// Creates an error. The `message` should be in lower case, without a final period.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self(Box::new(Inner { code, message: message.into(), span: None, hint: None, details: Vec::new() }))
    }

    /// The error for `capability` in a build without the Cargo feature that provides it.
    #[must_use]
    pub fn missing_feature(feature: &str, capability: &str) -> Self {
        Self::new(Code::Unsupported, format!("this build does not support {capability}"))
            .hint(format!("build with the default features, or add the Cargo feature '{feature}'"))
    }

    /// Sets the span of the invalid source text, unless the error already has a more precise one.
    #[must_use]
    pub fn at(mut self, span: Span) -> Self {
        if self.0.span.is_none() && !span.is_none() {
            self.0.span = Some(span);
        }
        self
    }

    /// Replaces the span, so that the error refers to a different source text.
    #[must_use]
    pub fn moved_to(mut self, span: Span) -> Self {
        self.0.span = Some(span);
        self
    }

    /// Removes the span. Use this if the span refers to text that the caller did not provide.
    #[must_use]
    pub fn without_span(mut self) -> Self {
        self.0.span = None;
        self
    }

    /// Adds a hint that tells the user how to fix the error.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.0.hint = Some(hint.into());
        self
    }

    /// Adds a machine-readable detail, such as `attribute`, `value` or `limit`.
    #[must_use]
    pub fn with(mut self, name: impl Into<Cow<'static, str>>, value: impl fmt::Display) -> Self {
        self.0.details.push((name.into(), value.to_string()));
        self
    }

    /// The error code.
    #[must_use]
    pub fn code(&self) -> Code {
        self.0.code
    }

    /// The error kind.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.0.code.kind()
    }

    /// The error message.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// The span of the invalid source text, if any.
    #[must_use]
    pub fn span(&self) -> Option<Span> {
        self.0.span
    }

    /// The hint, if any.
    #[must_use]
    pub fn hint_text(&self) -> Option<&str> {
        self.0.hint.as_deref()
    }

    /// The machine-readable details, as names and values.
    #[must_use]
    pub fn details(&self) -> &[(Cow<'static, str>, String)] {
        &self.0.details
    }

    /// The value of the first detail with this name.
    #[must_use]
    pub fn detail(&self, name: &str) -> Option<&str> {
        self.0.details.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.0.code.as_str(), self.0.message)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")?;
        if let Some(span) = self.0.span {
            write!(f, " at {}..{}", span.start, span.end)?;
        }
        if let Some(hint) = &self.0.hint {
            write!(f, " (hint: {hint})")?;
        }
        for (name, value) in &self.0.details {
            write!(f, " {name}={value}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {}
