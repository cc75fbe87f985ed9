//! A digest of a schema, by which databases share compiled queries.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use annals_edn::Keyword;
use rustc_hash::FxHashMap;

use super::{Attribute, Schema};
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::EntityId;

/// A schema with more idents is not hashed, so that adding one stays cheap.
const MAX_HASHED_IDENTS: usize = 4096;

/// Equal only for schemas with the same attributes, including their ids, and the same current and former idents. The
/// ids of other entities with idents may differ, and so may the checks.
///
/// It is a cryptographic hash, because the owner of one database must not be able to imitate the schema of another. It
/// is valid only within the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Fingerprint([u8; 32]);

/// A fingerprint that is computed on first use. A schema is cloned in order to be changed, so a clone has none.
#[derive(Default)]
pub(crate) struct LazyFingerprint(OnceLock<Fingerprint>);

impl Clone for LazyFingerprint {
    fn clone(&self) -> LazyFingerprint {
        LazyFingerprint::default()
    }
}

impl fmt::Debug for LazyFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl Schema {
    /// Its fingerprint. A schema with thousands of idents gets one that no other has. O(1) after the first call.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        *self.fingerprint.0.get_or_init(|| match self.names.len() > MAX_HASHED_IDENTS {
            true => unique(),
            false => self.hashed(),
        })
    }

    fn hashed(&self) -> Fingerprint {
        let mut attributes: Vec<&Attribute> = self.attributes().map(|attribute| &**attribute).collect();
        attributes.compact().sort_unstable_by_key(|attribute| attribute.id);
        let mut bytes = attributes.len().to_le_bytes().to_vec();
        attributes.iter().for_each(|attribute| put_attribute(&mut bytes, attribute));
        let mut names: Vec<(&Keyword, EntityId)> = self.names.all().collect();
        names.compact().sort_unstable_by(|x, y| x.0.as_str().cmp(y.0.as_str()));
        // Numbers in the order of the idents show which of them name the same entity, whatever its id.
        let mut numbers = FxHashMap::default();
        for (ident, e) in names {
            let next = numbers.len();
            let attribute = e.as_attr().filter(|a| self.attribute(*a).is_some());
            put_text(&mut bytes, ident.as_str());
            bytes.extend(numbers.entry(e).or_insert(next).to_le_bytes());
            bytes.extend(attribute.map_or(u64::MAX, |a| u64::from(a.0)).to_le_bytes());
            bytes.push(u8::from(self.ident(e) == Some(ident)));
        }
        Fingerprint(blake3::hash(&bytes).into())
    }
}

fn unique() -> Fingerprint {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&NEXT.fetch_add(1, Ordering::Relaxed).to_le_bytes());
    Fingerprint(bytes)
}

fn put_attribute(bytes: &mut Vec<u8>, attribute: &Attribute) {
    let Attribute {
        id,
        ident,
        value_type,
        cardinality,
        unique,
        indexed,
        component,
        no_history,
        fulltext,
        tuple,
    } = attribute;
    bytes.extend(id.0.to_le_bytes());
    put_text(bytes, ident.as_str());
    bytes.push(value_type.map_or(u8::MAX, |ty| ty as u8));
    bytes.extend([*cardinality as u8, unique.map_or(u8::MAX, |unique| unique as u8)]);
    bytes.extend([*indexed, *component, *no_history, *fulltext].map(u8::from));
    put_text(bytes, &tuple.as_ref().map(|tuple| format!("{tuple:?}")).unwrap_or_default());
}

fn put_text(bytes: &mut Vec<u8>, text: &str) {
    bytes.extend(text.len().to_le_bytes());
    bytes.extend_from_slice(text.as_bytes());
}
