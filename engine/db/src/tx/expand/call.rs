//! Validates the bodies of stored functions when they are written, and expands calls to them.

use annals_edn::{Code, Edn, Error, Keyword, Node, body_mark, read_one};

use super::function::no_function;
use super::{Expander, forms_of};
use crate::Result;
use crate::datoms::value::Value;
use crate::schema::Attribute;
use crate::schema::bootstrap::attr;
use crate::tx::bodies;
use crate::tx::calls::PendingCall;
use crate::tx::functions::Function;
use crate::tx::op::Object;
use crate::tx::paths::Step;

/// Maximum size of a function body, in bytes.
const MAX_BODY: usize = 64 << 10;

impl Expander<'_> {
    /// Calls a stored function and expands its result in place as tx-data; nil expands to nothing.
    pub(super) fn stored(&mut self, operation: &Edn, ident: &Keyword, args: &[Edn]) -> Result<()> {
        if let Some(guard) = self.caller.guard.filter(|_| !self.in_function) {
            guard.check_call(ident).map_err(|error| error.at(operation.span))?;
        }
        let function = Function::find(self.whole, ident)?.ok_or_else(|| no_function(operation))?;
        self.deeper()?;
        let outer = self.enter(Step::Call(ident.clone()));
        let follows_writes = !self.out.ops.is_empty() || !self.reverts.is_empty();
        let call = PendingCall { place: self.here.place, function, args, follows_writes };
        let answer = self.calls.run(self.db, self.caller, call).map_err(|error| error.at(operation.span))?;
        let was_in_function = std::mem::replace(&mut self.in_function, true);
        self.each(
            (0u32..).zip(forms_of(&answer)?),
            |copy, (_, form)| copy.form(form),
            |this, (at, form)| {
                let call = this.enter(Step::Index(at));
                this.form(form).map(|()| this.back(call))
            },
        )?;
        self.back(outer);
        self.nesting -= 1;
        self.in_function = was_in_function;
        Ok(())
    }

    /// The value to assert for `object`, which is different only for the body of a function.
    #[inline]
    pub(super) fn asserted_value(&self, attribute: &Attribute, object: Object) -> Result<Object> {
        match object {
            Object::Value(Value::String(text)) if attribute.id == attr::FN => {
                bodies::asserted_value(self.whole, self.caller.functions, text)
                    .map(|text| Object::Value(Value::String(text)))
            }
            object => Ok(object),
        }
    }

    /// The value that `object` matches in a retraction or a comparison.
    #[inline]
    pub(super) fn matched_value(&self, attribute: &Attribute, object: Object) -> Result<Object> {
        match object {
            Object::Value(Value::String(text)) if attribute.id == attr::FN => {
                bodies::matched_value(self.whole, text).map(|text| Object::Value(Value::String(text)))
            }
            object => Ok(object),
        }
    }

    /// Rejects a body that could never be called, at the time that it is written.
    pub(super) fn check_function(&self, v: &Object) -> Result<()> {
        let Object::Value(Value::String(text)) = v else { return Ok(()) };
        let text = body_mark::without(text);
        if text.len() > MAX_BODY {
            let message =
                format!("function body of {} bytes exceeds the maximum of {MAX_BODY} bytes", text.len());
            return Err(Error::new(Code::InvalidFunction, message)
                .with("limit", format!("{MAX_BODY} bytes"))
                .with("seen", text.len()));
        }
        let body = read_one(text).map_err(|error| unreadable(&error))?;
        match &body.node {
            Node::Map(_) => self.caller.functions.check(self.db, &body),
            // Code for another runtime: it is stored with its schema, and rejected when it is called.
            Node::Tagged(tag, _) if tag.as_str() == "db/fn" => Ok(()),
            _ => Err(Error::new(
                Code::InvalidFunction,
                "a function body must be a map, or a string that contains one",
            )),
        }
    }
}

/// The error's span refers to the function body, not to the text of the transaction.
fn unreadable(error: &Error) -> Error {
    let message = format!("cannot parse the function body: {}", error.message());
    let error_at = error.span().map_or(0, |span| span.start);
    Error::new(Code::InvalidFunction, message).with("error", error.code().as_str()).with("offset", error_at)
}
