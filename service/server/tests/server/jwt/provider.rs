//! A test provider: signing keys, and an HTTP or HTTPS server on loopback that publishes documents.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use annals_transport::{Authority, Identity};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaKeyPair, RsaPublicKeyComponents};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use crate::stand::server_config;

pub(crate) fn base64(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

pub(crate) enum Signer {
    Rsa(RsaKeyPair),
    Ec(EcdsaKeyPair, &'static str),
    Ed(Ed25519KeyPair),
}

impl Signer {
    /// A new key for `algorithm`. All RSA keys are the same, because generating one is slow.
    pub(crate) fn new(algorithm: &str) -> Self {
        let random = SystemRandom::new();
        let ec = |scheme, curve| {
            let key = EcdsaKeyPair::generate_pkcs8(scheme, &random).unwrap();
            Self::Ec(EcdsaKeyPair::from_pkcs8(scheme, key.as_ref()).unwrap(), curve)
        };
        match algorithm {
            "ES256" => ec(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, "P-256"),
            "ES384" => ec(&signature::ECDSA_P384_SHA384_FIXED_SIGNING, "P-384"),
            "EdDSA" => {
                let key = Ed25519KeyPair::generate_pkcs8(&random).unwrap();
                Self::Ed(Ed25519KeyPair::from_pkcs8(key.as_ref()).unwrap())
            }
            _ => Self::Rsa(RsaKeyPair::from_pkcs8(include_bytes!("rsa-test-key.pk8")).unwrap()),
        }
    }

    pub(crate) fn public_key(&self) -> &[u8] {
        match self {
            Self::Rsa(key) => key.public_key().as_ref(),
            Self::Ec(key, _) => key.public_key().as_ref(),
            Self::Ed(key) => key.public_key().as_ref(),
        }
    }

    pub(crate) fn jwk(&self, id: &str) -> Value {
        let public = self.public_key();
        match self {
            Self::Rsa(key) => {
                let RsaPublicKeyComponents::<Vec<u8>> { n, e } = key.public_key().into();
                json!({"kty": "RSA", "kid": id, "n": base64(n), "e": base64(e)})
            }
            Self::Ec(_, curve) => {
                let (x, y) = public[1..].split_at(public.len() / 2);
                json!({"kty": "EC", "kid": id, "crv": curve, "x": base64(x), "y": base64(y)})
            }
            Self::Ed(_) => json!({"kty": "OKP", "kid": id, "crv": "Ed25519", "x": base64(public)}),
        }
    }

    pub(crate) fn sign(&self, header: &Value, payload: &Value) -> String {
        let message = format!("{}.{}", base64(header.to_string()), base64(payload.to_string()));
        let signature = match self {
            Self::Rsa(key) => {
                let padding: &dyn signature::RsaEncoding = match header["alg"].as_str().unwrap() {
                    "RS384" => &signature::RSA_PKCS1_SHA384,
                    "RS512" => &signature::RSA_PKCS1_SHA512,
                    "PS256" => &signature::RSA_PSS_SHA256,
                    "PS384" => &signature::RSA_PSS_SHA384,
                    "PS512" => &signature::RSA_PSS_SHA512,
                    _ => &signature::RSA_PKCS1_SHA256,
                };
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(padding, &SystemRandom::new(), message.as_bytes(), &mut signature).unwrap();
                base64(signature)
            }
            Self::Ec(key, _) => base64(key.sign(&SystemRandom::new(), message.as_bytes()).unwrap()),
            Self::Ed(key) => base64(key.sign(message.as_bytes())),
        };
        format!("{message}.{signature}")
    }
}

/// A running server. It ends with the test's runtime.
#[derive(Clone)]
pub(crate) struct Provider {
    pub(crate) url: String,
    /// The response for each path, and the number of requests so far.
    state: Arc<Mutex<(HashMap<String, String>, usize)>>,
}

impl Provider {
    pub(crate) async fn plain() -> Self {
        Self::start(None).await
    }

    /// An HTTPS server whose certificate `authority` has signed.
    pub(crate) async fn secure(authority: &Authority, directory: &Path) -> Self {
        let files =
            authority.issue(&Identity::node("test", "1").unwrap(), &[], directory, "provider").unwrap();
        Self::start(Some(Arc::new(server_config(&files)).into())).await
    }

    pub(crate) fn publish(&self, path: &str, document: &Value) {
        self.respond(path, "200 OK", &document.to_string());
    }

    /// `head` is the status, and any further header lines.
    pub(crate) fn respond(&self, path: &str, head: &str, body: &str) {
        let response = format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        self.state.lock().unwrap().0.insert(path.to_owned(), response);
    }

    pub(crate) fn requests(&self) -> usize {
        self.state.lock().unwrap().1
    }

    async fn start(tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let origin = if tls.is_some() { "https://localhost" } else { "http://127.0.0.1" };
        let url = format!("{origin}:{}", listener.local_addr().unwrap().port());
        let provider = Self { url, state: Arc::default() };
        let server = provider.clone();
        tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let _ = match &tls {
                    Some(tls) => async { server.serve(tls.accept(stream).await?).await }.await,
                    None => server.serve(stream).await,
                };
            }
        });
        provider
    }

    async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> std::io::Result<()> {
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        while stream.read_line(&mut head).await? > 2 {}
        let response = {
            let mut state = self.state.lock().unwrap();
            state.1 += 1;
            state.0.get(head.split(' ').nth(1).unwrap_or_default()).cloned()
        };
        stream.write_all(response.as_deref().unwrap_or("HTTP/1.1 404 Not Found\r\n\r\n").as_bytes()).await?;
        stream.shutdown().await
    }
}
