//! The footprint of an encoded protobuf message. Its descriptor tells nested messages from strings.

use std::collections::HashMap;
use std::sync::LazyLock;

use prost::Message as _;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto};

use super::{Footprint, VALUE_BYTES};
use crate::{services, v1};

/// The string fields that hold EDN.
const EDN_FIELDS: [&str; 12] = [
    "edn",
    "edn_value",
    "query",
    "args",
    "pattern",
    "selector",
    "entities",
    "components",
    "start",
    "with",
    "filters",
    "tx_data",
];
/// The messages that a server passes on to the writer without interpreting them.
const FORWARDED: [&str; 3] = ["TransactRequest", "StreamedTransaction", "LiveTransaction"];
/// The nesting at which prost rejects a message.
const MAX_DEPTH: usize = 100;
/// The size of a message that is not a value.
const MESSAGE_BYTES: usize = 256;

static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::read);

/// A message type of the API.
#[derive(Clone, Copy, Debug)]
pub struct MessageType(usize);

struct Schema {
    layouts: Vec<Layout>,
    /// By name without the package.
    by_name: HashMap<String, MessageType>,
    /// The request type of each method, by its path.
    by_path: HashMap<String, MessageType>,
}

struct Layout {
    /// The footprint of a message without fields.
    empty: Footprint,
    is_forwarded: bool,
    is_dictionary: bool,
    /// By field number.
    fields: Vec<Field>,
}

#[derive(Clone, Copy)]
enum Field {
    Message(MessageType),
    Edn,
    Text,
    /// Repeated numbers, each encoded in at least this many bytes.
    Numbers(usize),
    /// A single number, or an unknown field.
    Other,
}

impl MessageType {
    /// The type with a name such as `LiveRequest`.
    #[must_use]
    pub fn named(name: &str) -> Option<MessageType> {
        SCHEMA.by_name.get(name).copied()
    }

    /// The request type of the method at a path such as `/annals.v1.QueryService/Query`.
    #[must_use]
    pub fn of_method(path: &str) -> Option<MessageType> {
        SCHEMA.by_path.get(path).copied()
    }

    /// The footprint of a message of this type.
    #[must_use]
    pub fn footprint(self, encoded: &[u8]) -> Footprint {
        SCHEMA.measure(self, encoded, 0)
    }
}

impl Schema {
    fn read() -> Schema {
        let files = services::files();
        let messages = || files.iter().flat_map(|file| &file.message_type);
        let numbered =
            messages().enumerate().map(|(at, message)| (message.name().to_owned(), MessageType(at)));
        let by_name: HashMap<_, _> = numbered.collect();
        let find = |full_name: &str| by_name.get(full_name.rsplit('.').next()?).copied();
        let mut by_path = HashMap::new();
        for file in &files {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    by_path.extend(find(method.input_type()).map(|input| (path, input)));
                }
            }
        }
        let layouts = messages().map(|message| Layout::of(message, &find)).collect();
        Schema { layouts, by_name, by_path }
    }

    fn measure(&self, of: MessageType, encoded: &[u8], depth: usize) -> Footprint {
        let layout = &self.layouts[of.0];
        let (mut rest, mut total) = (encoded, layout.empty);
        while let Some((number, contents)) = next_field(&mut rest).filter(|_| depth <= MAX_DEPTH) {
            let Some(field) = layout.fields.get(number) else { continue };
            match *field {
                Field::Message(inner) => total += self.measure(inner, contents, depth + 1),
                Field::Edn | Field::Text => {
                    total += Footprint { parsed: 0, ..Footprint::of_string(contents.len()) }
                }
                Field::Numbers(width) => {
                    let count = (contents.len() / width).max(1);
                    total += Footprint {
                        parsed: 0,
                        message: count * size_of::<u64>(),
                        interpreted: count * VALUE_BYTES,
                    };
                }
                Field::Other => {}
            }
            if matches!(field, Field::Edn) {
                total += Footprint::of_code(contents);
            }
        }
        if layout.is_dictionary {
            total += Footprint { interpreted: expanded_bytes(encoded), ..Footprint::default() };
        }
        if layout.is_forwarded { total.forwarded() } else { total }
    }
}

impl Layout {
    fn of(message: &DescriptorProto, find: &dyn Fn(&str) -> Option<MessageType>) -> Layout {
        let name = message.name();
        let empty = match name {
            "Value" | "TaggedValue" => Footprint { parsed: 0, ..Footprint::VALUE },
            // These are part of their value, but their vectors have spare capacity.
            "ValueList" => Footprint { parsed: 2 * VALUE_BYTES, ..Footprint::default() },
            "ValueMap" => Footprint { parsed: 4 * VALUE_BYTES, ..Footprint::default() },
            _ => Footprint { message: MESSAGE_BYTES, ..Footprint::default() },
        };
        let mut fields = Vec::new();
        for field in &message.field {
            let number = field.number() as usize;
            fields.resize(fields.len().max(number + 1), Field::Other);
            fields[number] = Field::of(field, find);
        }
        Layout {
            empty,
            is_forwarded: FORWARDED.contains(&name),
            is_dictionary: name == "DictionaryColumn",
            fields,
        }
    }
}

impl Field {
    fn of(field: &FieldDescriptorProto, find: &dyn Fn(&str) -> Option<MessageType>) -> Field {
        match field.r#type() {
            Type::Message => find(field.type_name()).map_or(Field::Text, Field::Message),
            Type::String if EDN_FIELDS.contains(&field.name()) => Field::Edn,
            Type::String | Type::Bytes => Field::Text,
            _ if field.label() != Label::Repeated => Field::Other,
            Type::Double | Type::Fixed64 | Type::Sfixed64 => Field::Numbers(8),
            Type::Float | Type::Fixed32 | Type::Sfixed32 => Field::Numbers(4),
            _ => Field::Numbers(1),
        }
    }
}

/// Consumes one field, and returns its number and its contents. Those of a varint or a group marker are empty.
fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(usize, &'a [u8])> {
    match **rest {
        [] => return None,
        // Most fields are short messages or strings, with one byte each for the key and the length.
        [key @ ..0x80, length @ ..0x80, ..] if key & 7 == WireType::LengthDelimited as u8 => {
            let field = rest.split_off(..2 + length as usize)?;
            return Some(((key >> 3) as usize, &field[2..]));
        }
        _ => {}
    }
    let (number, wire_type) = decode_key(rest).ok()?;
    let length = match wire_type {
        WireType::Varint => decode_varint(rest).map(|_| 0).ok()?,
        WireType::LengthDelimited => usize::try_from(decode_varint(rest).ok()?).ok()?,
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::StartGroup | WireType::EndGroup => 0,
    };
    rest.split_off(..length).map(|contents| (number as usize, contents))
}

/// The strings of a dictionary column, once each row has its own copy.
fn expanded_bytes(encoded: &[u8]) -> usize {
    let column = v1::DictionaryColumn::decode(encoded).unwrap_or_default();
    let lengths = column.entries.unwrap_or_default().lengths;
    let of_rows = column.codes.iter().filter_map(|code| lengths.get(*code as usize));
    of_rows.fold(0, |sum: usize, length| sum.saturating_add(*length as usize))
}

#[cfg(test)]
mod tests {
    use annals_edn::read_one;

    use super::*;
    use crate::v1::query_input::Input;
    use crate::v1::transaction_data::Data;
    use crate::value::from_edn;

    fn of_input(input: Input) -> Footprint {
        let request =
            v1::QueryRequest { inputs: vec![v1::QueryInput { input: Some(input) }], ..Default::default() };
        MessageType::of_method("/annals.v1.QueryService/Query").unwrap().footprint(&request.encode_to_vec())
    }

    #[test]
    fn an_argument_counts_in_every_encoding() {
        let text = format!("[{}]", "1 ".repeat(1000));
        let longs = v1::column::Kind::Longs(v1::LongColumn { values: vec![1; 1000] });
        let entries = v1::TextColumn { data: vec![b'x'; 1000].into(), lengths: vec![1000], kind: 1 };
        let dictionary = v1::DictionaryColumn { entries: Some(entries), codes: vec![0; 50] };
        let rows = |kind| {
            Input::Rows(v1::Chunk { columns: vec![v1::Column { kind: Some(kind) }], ..Default::default() })
        };
        for input in [
            Input::Edn(text.clone()),
            Input::Value(from_edn(&read_one(&text).unwrap())),
            rows(longs),
            rows(v1::column::Kind::Dictionary(dictionary)),
        ] {
            assert!((40_000..110_000).contains(&of_input(input).interpreted));
        }
        assert!(of_input(Input::Value(from_edn(&annals_edn::Edn::string(text)))).interpreted < 4000);
    }

    #[test]
    fn the_text_of_a_transaction_is_not_parsed_on_arrival() {
        let data = v1::TransactionData { data: Some(Data::Edn(format!("[{}]", "1 ".repeat(1000)))) };
        let encoded = v1::TransactRequest { data: Some(data), ..Default::default() }.encode_to_vec();
        let of = MessageType::named("TransactRequest").unwrap();
        assert!(of.footprint(&encoded).peak_bytes() < 4 * encoded.len());
        assert!((0..encoded.len()).all(|end| of.footprint(&encoded[..end]).message == MESSAGE_BYTES));
    }
}
