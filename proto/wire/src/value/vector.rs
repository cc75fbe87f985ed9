//! Converts lists of numbers to vectors, which are bytes of little-endian 32-bit floats.
//!
//! Integers are numbers like any other: `[1 2]` is a vector of two floats, never two bytes. An empty list is not a
//! vector, so it keeps its meaning of no values.

use annals_edn::{Code, Edn, Error, Keyword, Node};

use super::bytes_node;
use super::untyped::{Literal, without_schema};

/// Replaces the vectors in `form`, which is one or several values of a bytes attribute, and returns whether it had any.
/// A list is a vector if it contains a number. Anything else is left for the engine to accept or reject.
///
/// # Errors
/// See [`vector`].
pub fn convert_vectors(attribute: &Keyword, form: &mut Edn) -> Result<bool, Error> {
    let mut has_vectors = convert(attribute, form)?;
    if let Node::Vector(values) | Node::List(values) | Node::Set(values) = &mut form.node {
        for value in values {
            has_vectors |= convert(attribute, value)?;
        }
    }
    Ok(has_vectors)
}

/// The `#bytes` literal of the vector with these elements, each rounded to the nearest 32-bit float.
///
/// # Errors
/// `WRONG_TYPE_FOR_ATTRIBUTE` for an element that is not a number, and `VALUE_OUT_OF_RANGE` for one that is not finite
/// as a 32-bit float.
pub fn vector(attribute: &Keyword, elements: &[Edn]) -> Result<Edn, Error> {
    let mut bytes = Vec::with_capacity(elements.len() * size_of::<f32>());
    for (at, element) in elements.iter().enumerate() {
        let (code, expected) = match number(element).map(|x| x as f32) {
            Some(x) if x.is_finite() => {
                bytes.extend(x.to_le_bytes());
                continue;
            }
            Some(_) => (Code::ValueOutOfRange, "finite as a 32-bit float"),
            None => (Code::WrongTypeForAttribute, "a number"),
        };
        let (position, shown) = (at + 1, shown(element));
        let message = format!(
            "invalid vector for {attribute}: element {position} is {shown:.40}, which is not {expected}"
        );
        let error = Error::new(code, message).with("attribute", attribute).with("expected", "bytes");
        return Err(error.hint("write a vector as a list of numbers between -3.4e38 and 3.4e38"));
    }
    Ok(bytes_node(&bytes).into())
}

fn convert(attribute: &Keyword, form: &mut Edn) -> Result<bool, Error> {
    let has_number = |elements: &&[Edn]| elements.iter().any(|element| number(element).is_some());
    let Some(elements) = form.as_seq().filter(has_number) else { return Ok(false) };
    form.node = vector(attribute, elements)?.node;
    Ok(true)
}

fn number(form: &Edn) -> Option<f64> {
    match (&form.node, Literal::of(&form.node)) {
        (Node::Double(x), _) => Some(*x),
        (Node::Long(n), _) => Some(*n as f64),
        (Node::BigInt(n), _) => n.to_string().parse().ok(),
        (Node::BigDec(x), _) => x.to_string().parse().ok(),
        (Node::Tagged(tag, inner), _) if tag.as_str() == "float" => number(inner),
        (_, Some(Literal::Number(x))) => Some(x),
        (_, Some(Literal::Decimal(literal))) => literal.parse().ok(),
        _ => None,
    }
}

fn shown(element: &Edn) -> String {
    let mut element = element.clone();
    without_schema(&mut element);
    element.to_string()
}
