//! Vectors, as the query functions `cosine`, `dot` and `l2` take them: bytes of little-endian 32-bit floats.

use annals_edn::{Edn, Node, Symbol};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The value of a `bytes` attribute, or the argument of a query, for a vector.
#[must_use]
pub fn vector(floats: &[f32]) -> Edn {
    let bytes: Vec<u8> = floats.iter().flat_map(|float| float.to_le_bytes()).collect();
    Node::Tagged(Symbol::new("bytes"), Box::new(Node::Str(STANDARD.encode(bytes).into()).into())).into()
}

/// The floats of a [`vector`]; `None` for any other value.
#[must_use]
pub fn floats(vector: &Edn) -> Option<Vec<f32>> {
    let Node::Tagged(tag, text) = &vector.node else { return None };
    let bytes = STANDARD.decode(text.as_str().filter(|_| tag.as_str() == "bytes")?).ok()?;
    let (floats, rest) = bytes.as_chunks();
    rest.is_empty().then(|| floats.iter().copied().map(f32::from_le_bytes).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vector_is_little_endian() {
        assert_eq!(vector(&[3.0, 4.0]).to_string(), r#"#bytes "AABAQAAAgEA=""#);
        assert_eq!(floats(&vector(&[3.0, 4.0])), Some(vec![3.0, 4.0]));
        assert_eq!(floats(&annals_edn::read_one(r#"#bytes "AQ==""#).expect("it is EDN")), None);
    }
}
