//! A transaction as a client sent it: its id and its unparsed data.

use annals_edn::{Code, Error};
use annals_wire::encode_values;
use annals_wire::footprint::{MessageType, edn_bytes};
use annals_wire::v1::transaction_data::Data;
use annals_wire::{Message, v1};
use bytes::Bytes;

/// The maximum size of a request's data, in bytes. The expanded transaction has separate limits.
pub const MAX_REQUEST_BYTES: usize = 8 << 20;
/// The first byte of an encoded `TransactionData.transaction`.
const TRANSACTION_KEY: u8 = 3 << 3 | 2;

/// A transaction as received from a client.
#[derive(Clone, Debug)]
pub struct Request {
    /// The id that the client chose.
    pub tx_id: u128,
    /// A 64-bit hash of `tx_data`, which distinguishes a resend from a reuse of the id.
    pub request_hash: u64,
    /// The transaction data.
    pub tx_data: Bytes,
    /// The encoding of `tx_data`.
    pub format: DataFormat,
}

/// The encoding of transaction data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataFormat {
    /// EDN text.
    Text,
    /// An encoded `annals.v1.ValueList`, or an `annals.v1.TransactionData` that commits a serializable transaction.
    Values,
}

impl Request {
    /// Creates a request from EDN text.
    #[must_use]
    pub fn new(tx_id: u128, tx_data: Bytes) -> Self {
        Self { tx_id, request_hash: hash(&tx_data), tx_data, format: DataFormat::Text }
    }

    /// Creates a request from forms given as values. They are re-encoded, so that the hash depends only on their
    /// content.
    #[must_use]
    pub fn of_values(tx_id: u128, forms: &v1::ValueList) -> Self {
        Self::of_message(tx_id, encode_values(forms))
    }

    /// Whether the data is the state of a serializable transaction. Its field number does not occur in a list of values.
    pub(crate) fn is_serializable(&self) -> bool {
        self.format == DataFormat::Values && self.tx_data.first() == Some(&TRANSACTION_KEY)
    }

    fn of_message(tx_id: u128, encoded: Vec<u8>) -> Self {
        let tx_data = Bytes::from(encoded);
        // Differs from the hash of text with the same bytes.
        let request_hash = hash(&tx_data).rotate_left(1);
        Self { tx_id, request_hash, tx_data, format: DataFormat::Values }
    }

    /// The estimated memory of the data while it is parsed, in bytes.
    #[must_use]
    pub fn parsed_bytes(&self) -> usize {
        match self.format {
            DataFormat::Text => edn_bytes(&self.tx_data),
            DataFormat::Values => {
                let name = if self.is_serializable() { "TransactionData" } else { "ValueList" };
                let footprint = MessageType::named(name).map(|of| of.footprint(&self.tx_data));
                footprint.map_or(0, |footprint| footprint.parsed + footprint.message + footprint.interpreted)
            }
        }
    }

    /// Checks the size of the data.
    ///
    /// # Errors
    /// `TX_TOO_LARGE` above [`MAX_REQUEST_BYTES`].
    pub fn check_size(&self) -> Result<(), Error> {
        let size = self.tx_data.len();
        if size <= MAX_REQUEST_BYTES {
            return Ok(());
        }
        let message =
            format!("transaction of {size} bytes exceeds the maximum size of {MAX_REQUEST_BYTES} bytes");
        Err(Error::new(Code::TransactionTooLarge, message).hint("split it into several transactions"))
    }
}

fn hash(data: &[u8]) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&blake3::hash(data).as_bytes()[..8]);
    u64::from_le_bytes(first)
}

/// The transaction of a request, given as text or as values.
///
/// # Errors
/// `TX_ID_INVALID`; `INVALID_ARGUMENT` if both are set.
pub fn request_of(tx_id: &[u8], text: String, data: Option<&v1::TransactionData>) -> Result<Request, Error> {
    let tx_id = tx_id_of(tx_id)?;
    match data.and_then(|message| Some((message, message.data.as_ref()?))) {
        Some(_) if !text.is_empty() => {
            Err(Error::new(Code::InvalidArgument, "tx_data and data cannot both be set")
                .hint("use either the text field or the typed field"))
        }
        Some((message, Data::Transaction(_))) => Ok(Request::of_message(tx_id, message.encode_to_vec())),
        Some((_, Data::Forms(forms))) => Ok(Request::of_values(tx_id, forms)),
        Some((_, Data::Edn(text))) => Ok(Request::new(tx_id, Bytes::from(text.clone()))),
        None => Ok(Request::new(tx_id, Bytes::from(text))),
    }
}

/// Parses a transaction id.
///
/// # Errors
/// `TX_ID_INVALID` unless it has 16 bytes.
pub fn tx_id_of(bytes: &[u8]) -> Result<u128, Error> {
    let bytes: [u8; 16] = bytes.try_into().map_err(|_| {
        Error::new(
            Code::TransactionIdInvalid,
            format!("a transaction id must be 16 bytes long, but this one has {}", bytes.len()),
        )
    })?;
    Ok(u128::from_be_bytes(bytes))
}
