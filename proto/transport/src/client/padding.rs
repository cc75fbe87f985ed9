//! Makes a probe larger than a packet in both directions, because some broken links still pass small messages.
//!
//! The padding is metadata, so it works with any method, and a server of release 0.1.0 ignores it.

use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Request, Response};

const KEY: &str = "annals-padding";

/// The padding of a request, which its response repeats.
pub struct Padding(Option<AsciiMetadataValue>);

impl Padding {
    /// A request that takes at least `bytes` on the wire.
    pub fn request<T>(message: T, bytes: usize) -> Request<T> {
        let mut request = Request::new(message);
        // Header compression encodes this character in 13 bits.
        let text = "~".repeat(bytes * 8 / 13 + 1);
        Self(text.parse().ok()).insert(request.metadata_mut());
        request
    }

    /// The padding that `request` has, if any.
    pub fn of<T>(request: &Request<T>) -> Self {
        Self(request.metadata().get(KEY).cloned())
    }

    /// A response with the same padding.
    pub fn response<T>(self, message: T) -> Response<T> {
        let mut response = Response::new(message);
        self.insert(response.metadata_mut());
        response
    }

    fn insert(self, metadata: &mut MetadataMap) {
        if let Some(mut value) = self.0 {
            // Otherwise header compression would send a repeated value as a short index.
            value.set_sensitive(true);
            metadata.insert(KEY, value);
        }
    }
}
