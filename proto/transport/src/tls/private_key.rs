//! Reads a private key from a PEM file, and names the reason when the file cannot be used.

use annals_edn::Error;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;

use crate::pem::Pem;

const CONVERT: &str = "convert it to an unencrypted PKCS#8 PEM file";
const SUPPORTED: &str = "use an ECDSA P-256 or P-384 key, an Ed25519 key, or an RSA key of 2048 to 4096 bits";

/// The key in `source`.
///
/// # Errors
/// `CONFIG` if there is no key, or one that is encrypted or of an unsupported format or algorithm.
pub(crate) fn parse(source: &Pem) -> Result<PrivateKeyDer<'static>, Error> {
    let pem = source.bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&source.bytes);
    let error = |problem: &str, hint: &str| source.invalid(problem).hint(hint);
    let has = |marker: &str| pem.windows(marker.len()).any(|window| window == marker.as_bytes());
    // The second marker is in the header of OpenSSL's traditional format.
    if has("BEGIN ENCRYPTED PRIVATE KEY") || has("4,ENCRYPTED") {
        let hint = "remove the passphrase with 'openssl pkey -in KEY -out NEW_KEY', and restrict access to the new file";
        return Err(error(
            "the private key is encrypted, and keys with a passphrase are not supported",
            hint,
        ));
    }
    let Ok(key) = PrivateKeyDer::from_pem_slice(pem) else {
        return Err(if has("BEGIN OPENSSH PRIVATE KEY") {
            error("the private key is in OpenSSH format, which is not supported", CONVERT)
        } else if has("BEGIN DSA PRIVATE KEY") {
            error("DSA keys are not supported", SUPPORTED)
        } else if has("PRIVATE KEY-----") {
            error("the private key is truncated or corrupt", "restore the file, or issue a new certificate")
        } else if has("-----BEGIN ") {
            error("it contains no private key", "specify the key file, not a certificate or a public key")
        } else {
            error("the file is not in PEM format; DER and PKCS#12 keys are not supported", CONVERT)
        });
    };
    match rustls::crypto::aws_lc_rs::sign::any_supported_type(&key) {
        Ok(_) => Ok(key),
        Err(_) => {
            Err(error("the private key has an unsupported algorithm or size, or is corrupt", SUPPORTED))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unusable_key_is_rejected_with_the_reason() {
        let good = rcgen::KeyPair::generate().unwrap().serialize_pem();
        let parse = |text: &str| parse(&Pem { name: "a.key".to_owned(), bytes: text.into() });
        assert!(parse(&good).is_ok());
        let labelled = |label: &str| good.replace("PRIVATE KEY", label);
        let traditional = labelled("EC PRIVATE KEY").replacen("-\n", "-\nProc-Type: 4,ENCRYPTED\n\n", 1);
        // The PKCS#8 header of an Ed448 key, followed by zeros.
        let ed448 = format!(
            "-----BEGIN PRIVATE KEY-----\nMEcCAQAwBQYDK2VxBDsEOQ{}==\n-----END PRIVATE KEY-----\n",
            "A".repeat(76)
        );
        for (pem, reason) in [
            (labelled("ENCRYPTED PRIVATE KEY"), "encrypted"),
            (traditional, "encrypted"),
            (labelled("OPENSSH PRIVATE KEY"), "OpenSSH"),
            (labelled("DSA PRIVATE KEY"), "DSA"),
            (labelled("CERTIFICATE"), "no private key"),
            (good[..good.len() / 2].to_owned(), "truncated"),
            (ed448, "unsupported algorithm"),
            ("0\u{1}".to_owned(), "not in PEM format"),
        ] {
            let error = parse(&pem).unwrap_err();
            assert!(error.message().starts_with("a.key: ") && error.message().contains(reason), "{error}");
        }
    }
}
