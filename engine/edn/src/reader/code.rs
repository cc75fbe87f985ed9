//! Clojure code syntax that is not part of EDN. Type hints and quotes are parsed and ignored, because nothing is
//! compiled or evaluated. Regular expression literals become `#regex "…"`.

use super::Reader;
use crate::{Code, Edn, Error, Node, Symbol};

impl Reader<'_> {
    /// Reads the form after a type hint or a quote, starting at the marker.
    pub(super) fn marked(&mut self, depth: usize) -> Result<Edn, Error> {
        let start = self.at;
        self.at += 1;
        if self.bytes[start] == b'\'' {
            return self.following(start, depth, "the quote");
        }
        let hint = self.following(start, depth, "`^`")?;
        let is_hint = matches!(hint.node, Node::Symbol(_) | Node::Keyword(_) | Node::Str(_) | Node::Map(_));
        if !is_hint {
            let error = Error::new(Code::EdnInvalidToken, "invalid type hint").at(hint.span);
            return Err(error.hint("a type hint is the name of a type: ^String ?x"));
        }
        let form = self.following(start, depth, "the type hint")?;
        match &form.node {
            Node::Symbol(_) | Node::List(_) | Node::Vector(_) | Node::Set(_) | Node::Map(_) => Ok(form),
            _ => {
                let error = Error::new(Code::EdnInvalidToken, "a type hint cannot be applied to a literal");
                Err(error
                    .at(self.span(start))
                    .hint("remove the type hint; hints apply only to variables and collections"))
            }
        }
    }

    /// Reads a literal such as `#"\w+"` that begins at `start`. Backslashes belong to the regular expression.
    pub(super) fn pattern(&mut self, start: usize) -> Result<Node, Error> {
        self.at = start + 2;
        loop {
            self.plain_run(start)?;
            if self.bytes[self.at] == b'"' {
                break;
            }
            let escaped = self.text[self.at + 1..].chars().next();
            self.at += 1 + escaped.map_or(0, char::len_utf8);
        }
        let text = Edn::string(&self.text[start + 2..self.at]);
        self.at += 1;
        Ok(Node::Tagged(Symbol::new("regex"), Box::new(text)))
    }
}
