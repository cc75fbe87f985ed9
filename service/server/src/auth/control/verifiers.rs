//! The JWT verifier of each issuer.

use std::sync::Arc;

use super::TokenVerifier;
use crate::auth::issuer;

/// Each verifier, with the part before the colon in the ids of its principals.
#[derive(Default)]
pub(super) struct Verifiers(pub(super) Vec<(String, Arc<dyn TokenVerifier>)>);

impl Verifiers {
    /// The verifier of the issuer that `token` names, or else the first one, which rejects it.
    pub(super) fn for_token(&self, token: &str) -> Option<&(String, Arc<dyn TokenVerifier>)> {
        let mut others = self.0.iter().skip(1);
        others.find(|(_, verifier)| verifier.is_issuer_of(token)).or(self.0.first())
    }

    /// The generation of the signing keys of the issuer of the principal `id`.
    pub(super) fn generation(&self, id: &str) -> Option<u64> {
        let (kind, _) = issuer::split(id)?;
        self.0.iter().find(|(known, _)| known == kind).map(|(_, verifier)| verifier.generation())
    }
}
