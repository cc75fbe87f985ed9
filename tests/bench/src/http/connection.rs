//! One HTTPS connection to a server, without a pool or retries.

use std::sync::Arc;

use annals_client::Profile;
use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http::header::HOST;
use http::{Request, Version};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::client::WantsClientCert;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::node::Node;

/// The host that requests name.
pub const LOOPBACK: &str = "127.0.0.1";

/// A connection of either HTTP version.
pub enum HttpConnection {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

impl HttpConnection {
    /// Connects to the main port of the first peer server, without a client certificate.
    pub async fn open(node: &Node, version: Version) -> Result<HttpConnection> {
        let profile = Profile::load(&node.profile())?;
        let endpoint = profile.endpoints.first().context("there is no peer server")?;
        HttpConnection::connect(trusting(&profile)?.with_no_client_auth(), endpoint, version).await
    }

    async fn connect(mut config: ClientConfig, endpoint: &str, version: Version) -> Result<HttpConnection> {
        if version == Version::HTTP_2 {
            config.alpn_protocols = vec![b"h2".to_vec()];
        }
        let socket = TcpStream::connect(endpoint).await?;
        socket.set_nodelay(true)?;
        let io =
            TokioIo::new(TlsConnector::from(Arc::new(config)).connect(LOOPBACK.try_into()?, socket).await?);
        if version == Version::HTTP_2 {
            let (sender, connection) = http2::handshake(TokioExecutor::new(), io).await?;
            tokio::spawn(connection);
            return Ok(HttpConnection::Http2(sender));
        }
        let (sender, connection) = http1::handshake(io).await?;
        tokio::spawn(connection);
        Ok(HttpConnection::Http1(sender))
    }

    /// Returns the body of a successful response.
    pub async fn fetch(&mut self, request: Request<Vec<u8>>) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        self.stream(request, |data| body.extend_from_slice(data)).await?;
        Ok(body)
    }

    /// Passes the body of a successful response to `receive` as it arrives.
    pub async fn stream(&mut self, request: Request<Vec<u8>>, mut receive: impl FnMut(&[u8])) -> Result<()> {
        let mut request = request.map(Full::from);
        let response = match self {
            HttpConnection::Http1(sender) => {
                request.headers_mut().insert(HOST, LOOPBACK.try_into()?);
                sender.ready().await?;
                sender.send_request(request).await?
            }
            HttpConnection::Http2(sender) => {
                *request.uri_mut() = format!("https://{LOOPBACK}{}", request.uri()).try_into()?;
                sender.send_request(request).await?
            }
        };
        let (status, mut body) = (response.status(), response.into_body());
        if !status.is_success() {
            bail!("{status}: {}", String::from_utf8_lossy(&body.collect().await?.to_bytes()));
        }
        while let Some(frame) = body.frame().await {
            frame?.data_ref().inspect(|data| receive(data));
        }
        Ok(())
    }
}

fn trusting(profile: &Profile) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&profile.ca)?)?;
    let provider = Arc::new(annals_transport::crypto_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(builder.with_root_certificates(roots))
}
