//! The operations that assert nothing, but request an exception: `:db/revive`, `:db/reuse-name` and `:db/checked`.

use annals_edn::{Code, Edn, Error, Keyword, Node};

use super::Expander;
use crate::Result;
use crate::datoms::id::{EntityId, T};
use crate::identify::{keyword, show};

impl Expander<'_> {
    /// `[:db/revive e]`. It reads no facts, so its outcome does not depend on hidden ones.
    pub(super) fn revive(&mut self, form: &Edn, args: &[Edn]) -> Result<()> {
        let [entity] = args else { return Err(malformed(form, "[:db/revive e]")) };
        let e = self.existing_subject(entity)?;
        self.out.directives.revived.insert(e);
        Ok(())
    }

    /// `[:db/reuse-name name]`
    pub(super) fn reuse_name(&mut self, form: &Edn, args: &[Edn]) -> Result<()> {
        let name = match args {
            // JSON has no keywords.
            [Edn { node: Node::Str(text), .. }] if annals_edn::is_name(text.trim_start_matches(':')) => {
                Some(Keyword::new(text.trim_start_matches(':')))
            }
            [name] => keyword(name),
            _ => None,
        };
        self.out.directives.reused_names.push(name.ok_or_else(|| malformed(form, "[:db/reuse-name name]"))?);
        Ok(())
    }

    /// `[:db/checked t]`, with a t or the entity id of a transaction, which may be this one.
    pub(super) fn checked(&mut self, form: &Edn, args: &[Edn]) -> Result<()> {
        let [transaction] = args else { return Err(malformed(form, "[:db/checked t]")) };
        let t = match transaction.node {
            Node::Long(n) => EntityId::from_long(n).map(|e| e.as_t().unwrap_or(T(e.0))),
            _ => self.existing_subject(transaction)?.as_t(),
        };
        let Some(t) = t.filter(|t| *t <= self.t) else {
            let message = format!("{} is not a transaction of this database", show(transaction));
            return Err(Error::new(Code::InvalidArgument, message)
                .at(transaction.span)
                .hint("pass the t of the database value that you have checked"));
        };
        let checked = &mut self.out.directives.checked;
        *checked = Some(checked.map_or(t, |other| other.min(t)));
        Ok(())
    }
}

fn malformed(form: &Edn, shape: &str) -> Error {
    let message = format!("expected an operation of the form {shape}, got {}", show(form));
    Error::new(Code::NotTransactionData, message).at(form.span)
}
