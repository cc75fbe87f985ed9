//! The connections to a bucket: a pool, and a new one for each request that is resent after a stall.

use std::sync::OnceLock;

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};

use crate::backend::remote::is_resent;

/// Creates the HTTP clients of a bucket.
#[derive(Debug)]
pub(super) struct Connector;

#[derive(Debug)]
struct Connections {
    pooled: HttpClient,
    /// It is created for the first request that stalls, because that loads the root certificates again.
    unpooled: OnceLock<Option<HttpClient>>,
    options: ClientOptions,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let pooled = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Connections { pooled, unpooled: OnceLock::new(), options: options.clone() }))
    }
}

impl Connections {
    fn unpooled(&self) -> Option<&HttpClient> {
        let options = || self.options.clone().with_pool_max_idle_per_host(0);
        self.unpooled.get_or_init(|| ReqwestConnector::default().connect(&options()).ok()).as_ref()
    }
}

#[async_trait::async_trait]
impl HttpService for Connections {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let client = is_resent().then(|| self.unpooled()).flatten().unwrap_or(&self.pooled);
        client.execute(request).await
    }
}
