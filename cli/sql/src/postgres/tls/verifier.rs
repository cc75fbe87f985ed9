//! Checks the certificate of a server by the rules of libpq.
//!
//! They differ from those of rustls: a self-signed certificate can be its own root, the common name can identify the host,
//! and a certificate can have version 1, as the commands in PostgreSQL's manual create it.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, IpAddr, ServerName, SignatureVerificationAlgorithm,
    UnixTime,
};
use rustls::{CertificateError, DigitallySignedStruct, RootCertStore, SignatureScheme};
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{AnyRef, Decode, Encode, Reader, SliceReader};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage, NameConstraints, SubjectAltName};
use x509_cert::{Certificate, Version};

/// The certificates of `sslrootcert`.
#[derive(Debug)]
pub(super) struct Roots {
    listed: Vec<CertificateDer<'static>>,
    /// Those that are valid now, and may issue certificates.
    issuers: Vec<Certificate>,
    /// `None` without issuers.
    chains: Option<Arc<WebPkiServerVerifier>>,
    has_revocations: bool,
}

/// Without roots, it accepts any certificate.
#[derive(Debug)]
pub(super) struct Verifier {
    pub provider: Arc<CryptoProvider>,
    pub roots: Option<Roots>,
    pub checks_name: bool,
}

impl Roots {
    pub fn new(
        listed: Vec<CertificateDer<'static>>,
        revoked: Vec<CertificateRevocationListDer<'static>>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Roots, VerifierBuilderError> {
        let (encoded, issuers): (Vec<_>, _) = listed
            .iter()
            .filter_map(|root| Some((root.clone(), parse(root).ok().filter(may_issue)?)))
            .unzip();
        let (mut store, has_revocations) = (RootCertStore::empty(), !revoked.is_empty());
        store.add_parsable_certificates(encoded);
        let chains = (!store.is_empty()).then(|| {
            let builder = WebPkiServerVerifier::builder_with_provider(store.into(), Arc::clone(provider));
            builder.with_crls(revoked).enforce_revocation_expiration().build()
        });
        Ok(Roots { listed, issuers, chains: chains.transpose()?, has_revocations })
    }

    /// Whether a certificate needs no chain: it is listed, or has version 1 and a listed issuer.
    fn trust_directly(
        &self,
        encoded: &CertificateDer<'_>,
        certificate: &Certificate,
        provider: &CryptoProvider,
    ) -> bool {
        let own = certificate.tbs_certificate();
        let has_issued = |issuer: &Certificate| {
            let signed = signed_part(encoded).zip(certificate.signature().as_bytes());
            let algorithms = provider.signature_verification_algorithms.all;
            issuer.tbs_certificate().subject() == own.issuer()
                && !constrains_names(issuer)
                && signed
                    .is_some_and(|(message, signature)| has_signed(issuer, algorithms, message, signature))
        };
        match self.listed.contains(encoded) {
            true => own.issuer() == own.subject() || !self.has_revocations,
            false => {
                own.version() == Version::V1 && !self.has_revocations && self.issuers.iter().any(has_issued)
            }
        }
    }
}

/// Whether OpenSSL accepts `root` as an issuer now.
fn may_issue(root: &Certificate) -> bool {
    let own = root.tbs_certificate();
    let (Ok(constraints), Ok(usage)) =
        (own.get_extension::<BasicConstraints>(), own.get_extension::<KeyUsage>())
    else {
        return false;
    };
    is_current(root, UnixTime::now())
        && usage.is_none_or(|(_, usage)| usage.key_cert_sign())
        && constraints.map_or(own.version() == Version::V1 || usage.is_some(), |(_, it)| it.ca)
}

fn constrains_names(issuer: &Certificate) -> bool {
    !matches!(issuer.tbs_certificate().get_extension::<NameConstraints>(), Ok(None))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        use CertificateError::{Expired, NotValidForName, NotValidForNameContext, UnknownIssuer};
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let parsed = parse(certificate)?;
        if roots.trust_directly(certificate, &parsed, &self.provider) {
            is_current(&parsed, now).then_some(()).ok_or(Expired)?;
        } else {
            // It checks the name last.
            match roots.chains.as_ref().ok_or(UnknownIssuer)?.verify_server_cert(
                certificate,
                intermediates,
                name,
                ocsp,
                now,
            ) {
                Ok(_)
                | Err(rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => {
                }
                Err(error) => return Err(error),
            }
        }
        // The chain's name constraints have been checked only for the alternative names.
        let mut issuers = roots.issuers.iter().cloned().chain(intermediates.iter().flat_map(parse));
        let counts_common_name = !issuers.any(|issuer| constrains_names(&issuer));
        if self.checks_name && !has_name(&parsed, name, counts_common_name) {
            return Err(NotValidForName.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let mut schemes = self.provider.signature_verification_algorithms.mapping.iter();
        let algorithms = schemes
            .find(|(scheme, _)| *scheme == signature.scheme)
            .map_or(&[][..], |(_, algorithms)| algorithms);
        match has_signed(&parse(certificate)?, algorithms, message, signature.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = parse(certificate)?.tbs_certificate().subject_public_key_info().to_der();
        let key = key.map_err(|_| CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(
            message,
            &key.into(),
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

fn is_current(certificate: &Certificate, now: UnixTime) -> bool {
    let validity = certificate.tbs_certificate().validity();
    let [from, until] =
        [validity.not_before, validity.not_after].map(|time| time.to_unix_duration().as_secs());
    (from..=until).contains(&now.as_secs())
}

/// Whether the key of `signer` has made `signature`, with one of `algorithms` that is for its kind of key.
fn has_signed(
    signer: &Certificate,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = signer.tbs_certificate().subject_public_key_info();
    let kind = key.algorithm.to_der().unwrap_or_default();
    algorithms.iter().any(|algorithm| {
        kind.ends_with(&algorithm.public_key_alg_id())
            && algorithm.verify_signature(key.subject_public_key.raw_bytes(), message, signature).is_ok()
    })
}

/// The bytes that the issuer has signed. Encoding the parsed certificate can give others, such as another form of a time.
fn signed_part(certificate: &[u8]) -> Option<&[u8]> {
    SliceReader::new(AnyRef::from_der(certificate).ok()?.value()).ok()?.tlv_bytes().ok()
}

fn parse(certificate: &CertificateDer<'_>) -> Result<Certificate, CertificateError> {
    Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)
}

/// The common name counts only if no alternative name is of the same kind as `name`.
fn has_name(certificate: &Certificate, name: &ServerName<'_>, mut counts_common_name: bool) -> bool {
    let Ok(extension) = certificate.tbs_certificate().get_extension::<SubjectAltName>() else { return false };
    let (alternatives, host) = (extension.map(|(_, names)| names.0).unwrap_or_default(), name.to_str());
    let address: Option<&[u8]> = match name {
        ServerName::IpAddress(IpAddr::V4(address)) => Some(address.as_ref()),
        ServerName::IpAddress(IpAddr::V6(address)) => Some(address.as_ref()),
        _ => None,
    };
    let matches = |pattern: &[u8]| {
        let parent =
            host.split_once('.').filter(|_| address.is_none()).map(|(_, parent)| format!("*.{parent}"));
        parent
            .iter()
            .map(String::as_str)
            .chain([&*host])
            .any(|name| pattern.eq_ignore_ascii_case(name.as_bytes()))
    };
    for alternative in &alternatives {
        match alternative {
            GeneralName::DnsName(pattern) if matches(pattern.as_bytes()) => return true,
            GeneralName::IpAddress(listed) if Some(listed.as_bytes()) == address => return true,
            GeneralName::DnsName(_) => counts_common_name &= address.is_some(),
            GeneralName::IpAddress(_) => counts_common_name &= address.is_none(),
            _ => {}
        }
    }
    let mut parts = certificate.tbs_certificate().subject().iter();
    counts_common_name
        && parts.find(|part| part.oid == COMMON_NAME).is_some_and(|part| matches(part.value.value()))
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, Engine};

    use super::*;

    // Both have version 1, and are valid from 2024 to 2124. The start is a GeneralizedTime instead of the usual UTCTime.
    const ROOT: &str = "MIHEMHgCAQEwBQYDK2VwMA0xCzAJBgNVBAMMAmNhMCIYDzIwMjQwMTAxMDAwMDAwWhgPMjEyNDAxMDEwMDAwMDBaMA0xCzAJ\
        BgNVBAMMAmNhMCowBQYDK2VwAyEA1wXsb0/z52nSsZobs+sqNtMg2/NmxVo5CxX0J8xRW30wBQYDK2VwA0EAmoObmLcAPFCq\
        rv8L1wI7o/sxSHuAo7X5aMtZ3b08qOOt09ACKx6CG/quphLlTwUuZcFzpFIsYJ1KjsCnmDrvDQ==";
    const ISSUED: &str = "MIHLMH8CAQEwBQYDK2VwMA0xCzAJBgNVBAMMAmNhMCIYDzIwMjQwMTAxMDAwMDAwWhgPMjEyNDAxMDEwMDAwMDBaMBQxEjAQ\
        BgNVBAMMCWxvY2FsaG9zdDAqMAUGAytlcAMhAGmSDw/4mN1R/BhTK6DGtKgBjHHje0WZpSVDkCrdevbTMAUGAytlcANBAIO2\
        GJuZJm7PooawbdiEmEwztD9W2tScQ+ScePC5rh+LgdeCLI8AwTn0M7oTIto9ZNI0yNS7sD2kPIFAXyb4ZwQ=";

    #[test]
    fn the_signature_of_a_version_1_certificate_covers_its_original_bytes() {
        let [root, mut issued] = [ROOT, ISSUED].map(|text| BASE64_STANDARD.decode(text).unwrap());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let roots = Roots::new(vec![root.into()], Vec::new(), &provider).unwrap();
        let is_trusted =
            |bytes: &[u8]| roots.trust_directly(&bytes.into(), &parse(&bytes.into()).unwrap(), &provider);
        assert!(is_trusted(&issued));
        let name = memchr::memmem::find(&issued, b"localhost").unwrap();
        issued[name] = b'v';
        assert!(!is_trusted(&issued));
    }
}
