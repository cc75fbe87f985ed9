//! A backup on a web server or CDN: read-only, and with plain `GET` requests only.
//!
//! A web server does not list directories, so names come from the file `listing`. The query of the URL, which may be an
//! access token, is sent with every request and never appears in a message.

use std::sync::{Arc, OnceLock};

use annals_db::build::SegmentSink;
use annals_db::segment::Hash;
use annals_edn::{Code, Error};
use bytes::Bytes;
use futures_util::stream::try_unfold;
use reqwest::header::{CACHE_CONTROL, PRAGMA};
use reqwest::{Client, ClientBuilder};
use url::Url;

use crate::Result;
use crate::backend::remote::{Cause, Remote, Response, Timeouts, causes, download, is_resent};
use crate::backend::{self, Backend, Found};
use crate::inventory::{LISTING, listed};
use crate::location::read_only;
use crate::traffic::Request;

/// The files below one URL.
pub(crate) struct Web {
    server: Server,
    remote: Remote,
}

#[derive(Clone)]
struct Server {
    client: Client,
    /// Opens a connection for each request. It is created for the first request that stalls.
    unpooled: Arc<OnceLock<Option<Client>>>,
    base: Url,
}

impl Web {
    /// Opens `base`, which messages call `name`.
    ///
    /// # Errors
    /// `FORMAT_UNSUPPORTED` for a store of another format; `STORAGE`.
    pub(crate) fn open(base: &Url, name: String, timeouts: Timeouts) -> Result<Web> {
        let remote = Remote::new(name, timeouts)?;
        let client = client_builder().build().map_err(|error| {
            Error::new(Code::Config, format!("cannot open {}: {}", remote.name, causes(&error)))
        })?;
        let web = Web { server: Server { client, unpooled: Arc::default(), base: base.clone() }, remote };
        if let Some(format) = web.text("format")? {
            backend::check_format(&web.remote.name, &format)?;
        }
        Ok(web)
    }

    fn listing(&self) -> Result<String> {
        self.text(LISTING)?.ok_or_else(|| {
            let message =
                format!("{} has no file '{LISTING}', which is required on a web server", self.remote.name);
            Error::new(Code::Config, message).hint("'annals backup' and 'annals clone' write this file")
        })
    }

    fn read_only<T>(&self) -> Result<T> {
        Err(read_only(&self.remote.name))
    }
}

impl Server {
    async fn get(self, name: String) -> Response<Bytes> {
        let mut url = self.base.clone();
        url.set_path(&format!("{}/{name}", self.base.path().trim_end_matches('/')));
        let mut request = self.client().get(url);
        // Only segments are immutable. Any other file may have been replaced, or created since a cached 404.
        if backend::segment_hash(&name).is_none() {
            request = request.header(CACHE_CONTROL, "no-cache").header(PRAGMA, "no-cache");
        }
        let response = request.send().await?.error_for_status()?;
        let next = |mut response: reqwest::Response| async move {
            reqwest::Result::Ok(response.chunk().await?.map(|part| (part, response)))
        };
        Ok(download(try_unfold(response, next)).await?)
    }

    fn client(&self) -> &Client {
        let build = || client_builder().pool_max_idle_per_host(0).build().ok();
        is_resent().then(|| self.unpooled.get_or_init(build).as_ref()).flatten().unwrap_or(&self.client)
    }
}

fn client_builder() -> ClientBuilder {
    // After a redirect, the `Referer` header would pass the query on to another server.
    Client::builder().user_agent("annals").referer(false)
}

impl Backend for Web {
    fn make(&self) -> Result<()> {
        self.read_only()
    }

    fn check_writable(&self) -> Result<()> {
        self.read_only()
    }

    fn is_afar(&self) -> bool {
        true
    }

    fn read(&self, hashes: &[Hash]) -> Vec<Result<Bytes>> {
        let server = self.server.clone();
        self.remote.segments(hashes, move |hash| server.clone().get(backend::segment(&hash)))
    }

    fn have(&self, hashes: &[Hash]) -> Result<Vec<bool>> {
        Ok(self.read(hashes).iter().map(Result::is_ok).collect())
    }

    fn sink(&self) -> Box<dyn SegmentSink + '_> {
        Box::new(self)
    }

    fn text(&self, name: &str) -> Result<Option<String>> {
        let (server, file) = (self.server.clone(), name.to_owned());
        match self.remote.call(Request::Get, move || server.clone().get(file.clone())) {
            Err(failure) if failure.cause == Cause::Denied => {
                // A bucket that may not be listed responds with 403 for a missing file. The listing decides.
                if !["format", LISTING].contains(&name) && !listed(&self.listing()?)?.any(|file| file == name)
                {
                    return Ok(None);
                }
                Err(self.remote.error(name, &failure).hint(
                    "check the URL and any token in it; no credentials are sent to a web server, \
                     so name a private bucket with s3://, gs:// or az://",
                ))
            }
            response => self.remote.text(name, response),
        }
    }

    fn put_text(&self, _: &str, _: &str) -> Result<()> {
        self.read_only()
    }

    fn replace_text(&self, _: &str, _: &str) -> Result<()> {
        self.read_only()
    }

    fn names(&self, folder: &str) -> Result<Vec<String>> {
        let name = |path: &str| path.strip_prefix(folder)?.strip_prefix('/').map(str::to_owned);
        let listing = self.listing()?;
        Ok(listed(&listing)?.filter_map(name).collect())
    }

    /// Only pruning and repair list segments.
    fn segments(&self) -> Result<Vec<Found>> {
        self.read_only()
    }

    fn remove(&self, _: Vec<String>) -> Result<()> {
        self.read_only()
    }
}

impl SegmentSink for &Web {
    fn put(&mut self, _: Hash, _: &[u8]) -> Result<()> {
        self.read_only()
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
