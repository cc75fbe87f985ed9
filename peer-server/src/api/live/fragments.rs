//! Divides large responses for the clients that ask for it. A browser does not report a message until it has all of it,
//! so on a slow network it could not tell a large one from a broken connection.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use annals_wire::{Message, v1};
use bytes::Bytes;
use futures_util::{Stream, TryStreamExt, stream};

use crate::Result;

/// At 5 kbit/s, this arrives within the 30 seconds that a client waits.
const FRAGMENT_BYTES: usize = 16 << 10;

/// Whether one stream has asked for fragments.
#[derive(Clone, Default)]
pub(crate) struct Fragments(Arc<AtomicBool>);

impl Fragments {
    pub(crate) fn received(&self, request: &v1::LiveRequest) {
        if let Some(open) = &request.open {
            self.0.store(open.fragments, Relaxed);
        }
    }

    pub(crate) fn divide(
        self,
        responses: impl Stream<Item = Result<v1::LiveResponse>>,
    ) -> impl Stream<Item = Result<v1::LiveResponse>> {
        responses.map_ok(move |response| stream::iter(self.parts(response).map(Ok))).try_flatten()
    }

    fn parts(&self, mut response: v1::LiveResponse) -> impl Iterator<Item = v1::LiveResponse> + use<> {
        let mut encoded = Bytes::new();
        if self.0.load(Relaxed) && response.encoded_len() > FRAGMENT_BYTES {
            let last = v1::LiveResponse { advance: response.advance.take(), ..Default::default() };
            encoded = std::mem::replace(&mut response, last).encode_to_vec().into();
        }
        let fragments = std::iter::from_fn(move || {
            let fragment = encoded.split_to(encoded.len().min(FRAGMENT_BYTES));
            (!fragment.is_empty()).then(|| v1::LiveResponse { fragment, ..Default::default() })
        });
        fragments.chain([response])
    }
}
