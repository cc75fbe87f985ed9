//! Pre-encoded feed messages. A committed transaction is encoded once, when it is applied. Each subscriber's stream
//! only copies those bytes after a length prefix.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use crate::v1;

/// `annals.v1.FrameBatch.frames` and `annals.v1.SubscribeResponse.frames`.
const FRAMES_OF_BATCH: u32 = 1;
const BATCH_OF_RESPONSE: u32 = 2;

/// Encodes a frame as a field of a frame batch: key, length and message.
#[must_use]
pub fn encode_frame(frame: &v1::Frame) -> Bytes {
    let length = frame.encoded_len();
    let whole = key_len(FRAMES_OF_BATCH) + encoded_len_varint(length as u64) + length;
    let mut out = BytesMut::with_capacity(whole);
    encode_key(FRAMES_OF_BATCH, WireType::LengthDelimited, &mut out);
    frame.encode_length_delimited(&mut out).expect("a BytesMut grows");
    out.freeze()
}

/// The body of `frame` as a part of `encoded`, which is the result of [`encode_frame`].
#[must_use]
pub fn body_of(frame: &v1::Frame, encoded: &Bytes) -> Bytes {
    // Only the trace context follows the body.
    let following = v1::Frame { traceparent: frame.traceparent.clone(), ..v1::Frame::default() };
    let end = encoded.len() - following.encoded_len();
    encoded.slice(end - frame.tx_body.len()..end)
}

/// An item sent on the feed.
#[derive(Debug)]
pub enum FeedItem {
    /// Any message other than frames.
    Message(v1::SubscribeResponse),
    /// Frames encoded by [`encode_frame`], oldest first.
    Frames(Vec<Bytes>),
}

impl FeedItem {
    /// The message that a subscriber would decode.
    ///
    /// # Errors
    /// If a frame is not a result of [`encode_frame`].
    pub fn into_message(self) -> Result<Option<v1::subscribe_response::Message>, Status> {
        let mut batch = v1::FrameBatch::default();
        match self {
            FeedItem::Message(response) => Ok(response.message),
            FeedItem::Frames(frames) => match frames.into_iter().try_for_each(|frame| batch.merge(frame)) {
                Ok(()) => Ok(Some(v1::subscribe_response::Message::Frames(batch))),
                Err(error) => Err(Status::internal(error.to_string())),
            },
        }
    }
}

/// The server-side codec of the feed. It encodes [`FeedItem`] and decodes `SubscribeRequest`.
#[derive(Clone, Copy, Debug, Default)]
pub struct FeedCodec;

impl Codec for FeedCodec {
    type Encode = FeedItem;
    type Decode = v1::SubscribeRequest;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for FeedCodec {
    type Item = FeedItem;
    type Error = Status;

    fn encode(&mut self, item: FeedItem, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        match item {
            FeedItem::Message(message) => {
                message.encode(out).map_err(|error| Status::internal(error.to_string()))
            }
            FeedItem::Frames(frames) => {
                let length: usize = frames.iter().map(Bytes::len).sum();
                encode_key(BATCH_OF_RESPONSE, WireType::LengthDelimited, out);
                encode_varint(length as u64, out);
                frames.into_iter().for_each(|frame| out.put(frame));
                Ok(())
            }
        }
    }
}

impl Decoder for FeedCodec {
    type Item = v1::SubscribeRequest;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<v1::SubscribeRequest>, Status> {
        let request = v1::SubscribeRequest::decode(bytes);
        request.map(Some).map_err(|error| Status::invalid_argument(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_body_is_found_with_and_without_a_trace_context() {
        for traceparent in [String::new(), "0".repeat(55)] {
            let frame = v1::Frame { t: 1, tx_body: "body".into(), traceparent, ..v1::Frame::default() };
            assert_eq!(body_of(&frame, &encode_frame(&frame)), "body");
        }
    }

    #[test]
    fn joined_frames_read_as_a_batch() {
        let frame = |t| v1::Frame { t, tx_body: Bytes::from(vec![7; 300]), ..v1::Frame::default() };
        let frames: Vec<Bytes> = (1..=3).map(|t| encode_frame(&frame(t))).collect();
        let batch = v1::FrameBatch::decode(Bytes::from(frames.concat())).expect("a batch");
        assert_eq!(batch.frames, (1..=3).map(frame).collect::<Vec<_>>());
    }
}
