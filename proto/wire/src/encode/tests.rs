//! Compares the encoder with prost.

use std::fmt::Debug;

use super::*;

/// A random value of any kind, whose size is often near that at which a length needs another byte.
pub(crate) fn value(random: &mut fastrand::Rng, depth: u32) -> v1::Value {
    let list =
        |random: &mut fastrand::Rng, count| Vec::from_iter((0..count).map(|_| value(random, depth - 1)));
    let length =
        [random.usize(..4), random.usize(115..135), random.usize(16_370..16_390)][random.usize(..20) / 9];
    let (text, count) = ("aé"[..1 + 2 * random.usize(..2)].repeat(length), random.usize(..4));
    let kind = match random.u8(..if depth == 0 { 14 } else { 24 }) {
        0 | 1 => Kind::StringValue(text),
        2 | 3 => Kind::KeywordValue(format!("k{text}")),
        4 => Kind::LongValue(random.i64(..) >> random.u8(..64)),
        5 => Kind::BooleanValue(random.bool()),
        6 => Kind::DoubleValue(random.f64()),
        7 => Kind::InstantValue(random.i64(..) >> 20),
        8 => Kind::RefValue(random.u64(..)),
        9 => Kind::UuidValue(vec![7; 16].into()),
        10 => Kind::NilValue(true),
        11 => Kind::TextValue(text),
        12 => Kind::EdnValue("[1 :a]".to_owned()),
        13 if random.u8(..10) == 0 => return v1::Value::default(),
        13 => Kind::KeywordValue(["a/b", "a/b", "a/b", "not a name"][count].to_owned()),
        14 => Kind::TupleValue(v1::ValueList { values: list(random, count) }),
        15 => Kind::ListValue(v1::ValueList { values: list(random, count) }),
        16 => Kind::SetValue(v1::ValueList { values: list(random, count) }),
        17..=19 => Kind::VectorValue(v1::ValueList { values: list(random, count) }),
        20 => {
            let value = list(random, 1).pop().map(Box::new);
            Kind::TaggedValue(Box::new(v1::TaggedValue { tag: "my/tag".to_owned(), value }))
        }
        _ => {
            let values = if random.u8(..20) == 0 { 1 } else { count };
            Kind::MapValue(v1::ValueMap { keys: list(random, count), values: list(random, values) })
        }
    };
    v1::Value { kind: Some(kind) }
}

fn assert_round_trip<M: Encode + Clone + Default + PartialEq + Debug>(message: &M) {
    let mut out = Vec::new();
    message.clone().append_to(&mut out);
    assert_eq!(out.len(), message.encoded_len());
    assert_eq!(&M::decode(out.as_slice()).unwrap(), message);
}

#[test]
fn values_have_the_bytes_of_prost_and_responses_decode_to_themselves() {
    for seed in annals_seeds::seeds(0..300) {
        let mut random = fastrand::Rng::with_seed(seed);
        let list = v1::ValueList { values: (0..seed % 4).map(|_| value(&mut random, 3)).collect() };
        assert_eq!(encode_values(&list), list.encode_to_vec(), "seed {seed}");

        let column = |kind| v1::Column { kind: Some(kind) };
        let texts = v1::TextColumn { kind: 1, data: "ab".into(), lengths: vec![1, 1] };
        let values = Some(column(ColumnKind::Values(list.clone())));
        let fields = vec![v1::RecordField { key: "key".to_owned(), values, present: vec![true] }; 2];
        let columns = [
            ColumnKind::Longs(v1::LongColumn { values: vec![random.i64(..); random.usize(..30)] }),
            ColumnKind::Dictionary(v1::DictionaryColumn { entries: Some(texts.clone()), codes: vec![1] }),
            ColumnKind::Texts(texts),
            ColumnKind::Records(v1::RecordColumn { row_count: 2, fields }),
            ColumnKind::Refs(v1::RefColumn { ids: vec![seed] }),
        ];
        let chunk = v1::Chunk { row_count: 2, columns: columns.map(column).into(), ..Default::default() };
        let report = v1::TransactionReport { t: seed, datoms: Some(chunk.clone()), ..Default::default() };
        assert_round_trip(&v1::TransactResponse { report: Some(report), replayed: true });
        assert_round_trip(&v1::PullResponse { basis_t: seed, values: list.values, ..Default::default() });
        macro_rules! assert_events {
            ($($response:ident $module:ident),*) => {$(
                for message in [
                    v1::$module::Message::Header(v1::ResultHeader { basis_t: seed, ..Default::default() }),
                    v1::$module::Message::Chunk(chunk.clone()),
                    v1::$module::Message::Trailer(v1::ResultTrailer { basis_t: seed, ..Default::default() }),
                ] {
                    assert_round_trip(&v1::$response { message: Some(message) });
                }
            )*};
        }
        assert_events!(
            ReadResponse read_response,
            QueryResponse query_response,
            DatomsResponse datoms_response,
            LogResponse log_response,
            IndexPullResponse index_pull_response
        );
    }
}
