//! Verifies the JWTs of OIDC providers. See docs/access.md.
//!
//! Without the feature `jwt`, only the configuration remains, and it rejects every issuer.

mod config;
#[cfg(feature = "jwt")]
mod verifier;

pub use config::JwtConfig;
#[cfg(feature = "jwt")]
pub use verifier::JwtVerifier;
pub use verifier::JwtVerifiers;

#[cfg(not(feature = "jwt"))]
mod verifier {
    use annals_edn::Error;

    use super::JwtConfig;
    use crate::auth::AccessControl;
    use crate::process::tasks::Tasks;

    /// The verifiers of a build without JWTs: none.
    pub struct JwtVerifiers(());

    impl JwtVerifiers {
        /// Checks that `config` has no issuer.
        pub fn new(config: &JwtConfig) -> Result<Self, Error> {
            config.check().map(Self)
        }

        /// Does nothing.
        pub fn install(&self, _: &AccessControl) {}

        /// Does nothing.
        pub fn maintain(self, _: &Tasks) {}
    }
}
