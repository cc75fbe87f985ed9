//! The HTTP side of a peer server: its front ends, and the optional web listener.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use annals_server::Server;
use annals_server::front_end::FrontEnds;
use annals_transport::tls::WebTls;

use crate::Result;
use crate::api::Api;
use crate::config::{Auth, Config, Http};

/// The settings of the front ends, and the bound web listener. By default, there is no such listener.
#[derive(Default)]
pub(super) struct Web {
    http: Http,
    auth: Auth,
    #[cfg(feature = "http")]
    has_console: bool,
    pub(super) address: Option<SocketAddr>,
    pub(super) tls: Option<WebTls>,
}

impl Web {
    /// Adds the web listener to `server`, if the configuration has one.
    pub(super) fn bind(server: Server, config: &Config) -> Result<(Server, Web)> {
        let (mut http, auth) = (config.http.clone(), config.auth.clone());
        if http.cache_public && !http.cache_key_has_authorization {
            tracing::warn!(
                "http.cache_public has no effect: set http.cache_key_has_authorization once every shared cache has the \
                 headers Authorization and Token in its cache key"
            );
            http.cache_public = false;
        }
        let web = Web {
            http,
            auth,
            #[cfg(feature = "http")]
            has_console: config.web.console,
            address: None,
            tls: config.web.tls()?,
        };
        let Some(listen) = &config.web.listen else { return Ok((server, web)) };
        let (server, address) =
            server.with_web(listen, web.tls.clone()).map_err(|error| error.with("field", "web.listen"))?;
        config.web.check_listener(address, &config.auth)?;
        let server = server.with_web_idle_timeouts(
            Duration::from_secs(config.web.anonymous_idle_timeout_seconds),
            Duration::from_secs(config.web.idle_timeout_seconds),
        );
        Ok((server, Web { address: Some(address), ..web }))
    }

    #[cfg(feature = "http")]
    pub(super) fn front_ends(&self, api: Arc<Api>) -> Result<FrontEnds> {
        let mut all = crate::http::front_ends(api, &self.http);
        all.insert(0, Arc::new(crate::http::Console::new(self.has_console)));
        FrontEnds::new(all, &self.http.options(&self.auth))
    }

    #[cfg(not(feature = "http"))]
    pub(super) fn front_ends(&self, _: Arc<Api>) -> Result<FrontEnds> {
        match self.address {
            Some(_) => Err(annals_edn::Error::missing_feature("http", "a web listener")),
            None => FrontEnds::new(Vec::new(), &self.http.options(&self.auth)),
        }
    }

    /// The URL at which this host reaches the web listener.
    pub(super) fn url(&self) -> Option<String> {
        let mut address = self.address?;
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            });
        }
        Some(format!("{}://{address}", if self.tls.is_some() { "https" } else { "http" }))
    }
}
