//! Estimates the memory of a JSON or transit document from its tokens, without building it.

use annals_edn::{Edn, Error, Node};
use annals_wire::footprint::Footprint;

use crate::syntax::{Open, Token, Tokens};

/// What a number of JSON adds to its form: it is a tagged string until it has a type.
const UNTYPED_BYTES: usize = size_of::<Edn>() + 56;

/// Resolves a string, which may be a key, to the length of the string that it stands for.
type Resolve<'r> = &'r mut dyn FnMut(&str, bool) -> Result<usize, Error>;

/// The sizes of the values that have been read.
pub(crate) struct Meter<'r> {
    /// `None` for JSON.
    transit: Option<Resolve<'r>>,
    total: Footprint,
}

impl<'r> Meter<'r> {
    pub(crate) fn new(transit: Option<Resolve<'r>>) -> Meter<'r> {
        Meter { transit, total: Footprint::default() }
    }

    /// Measures one value, in place of a reader. It fails no earlier than the reader would.
    pub(crate) fn read<'a>(&mut self, tokens: &mut impl Tokens<'a>) -> Result<Edn, Error> {
        self.value(tokens, false).map(|_| Edn::nil())
    }

    pub(crate) fn footprint(&self) -> Footprint {
        self.total
    }

    /// Returns whether the value is transit's marker of a map.
    fn value<'a>(&mut self, tokens: &mut impl Tokens<'a>, is_key: bool) -> Result<bool, Error> {
        self.total += Footprint::VALUE;
        match tokens.token()?.0 {
            Token::Atom(Node::Tagged(_, bytes)) => {
                self.total += Footprint::of_string(bytes.as_str().map_or(0, str::len))
            }
            Token::Number(_) if self.transit.is_none() => self.total.parsed += UNTYPED_BYTES,
            Token::Atom(_) | Token::Number(_) => {}
            Token::String(text) if text == "^ " => return Ok(true),
            Token::String(text) => {
                let length =
                    self.transit.as_mut().map_or(Ok(text.len()), |resolve| resolve(&text, is_key))?;
                self.total += Footprint::of_string(length);
                self.total += Footprint::of_embedded(text.as_bytes());
            }
            Token::Array(open) => self.array(tokens, open)?,
            Token::Map(mut open) => {
                while tokens.has_next(&mut open)? {
                    self.value(tokens, true)?;
                    tokens.after_key()?;
                    self.value(tokens, false)?;
                }
            }
        }
        Ok(false)
    }

    fn array<'a>(&mut self, tokens: &mut impl Tokens<'a>, mut open: Open) -> Result<(), Error> {
        let is_map = if tokens.has_next(&mut open)? { self.value(tokens, false)? } else { return Ok(()) };
        let mut is_key = is_map;
        while tokens.has_next(&mut open)? {
            self.value(tokens, is_key)?;
            is_key = is_map && !is_key;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use annals_edn::Edn;

    use crate::json;
    use crate::transit::{self, Encoding};

    #[test]
    fn a_transit_reference_counts_as_the_string_that_it_stands_for() {
        let name = "n".repeat(60);
        for key in [Edn::string(name.as_str()), Edn::keyword(name.as_str())] {
            let form = Edn::vector(vec![Edn::map(vec![(key, Edn::long(1))]); 1000]);
            for encoding in [Encoding::Json, Encoding::MessagePack] {
                let bytes = transit::footprint(&transit::to_bytes(&form, encoding), encoding).parsed;
                assert!((200_000..260_000).contains(&bytes), "{encoding:?}: {bytes}");
            }
        }
    }

    #[test]
    fn edn_in_a_json_string_counts_for_a_read() {
        let footprint = json::footprint(format!(r#"{{"query": "\n[{}]"}}"#, "1 ".repeat(1000)).as_bytes());
        assert!(footprint.parsed < 3000 && footprint.interpreted > 40_000, "{footprint:?}");
    }

    #[test]
    fn the_values_before_an_error_count() {
        assert!(json::footprint(format!("[{}", "null,".repeat(1000)).as_bytes()).parsed > 40_000);
    }
}
