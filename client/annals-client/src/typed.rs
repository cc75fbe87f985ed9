//! Converts results to types that implement [`serde::Deserialize`].

use std::fmt::Display;

use annals_edn::{Code, Edn, Error, Node, instant};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::value::{Error as Mismatch, MapDeserializer, SeqDeserializer};
use serde::de::{Deserialize, Deserializer, Error as _, IntoDeserializer, Visitor};

const ID: &str = "db/id";
const IDENT: &str = "db/ident";

/// Converts the result of a pull or a query to `T`.
///
/// A key fills the field that is renamed to it, such as `user/_manager`, or else the field with its name, ignoring
/// namespace, case and punctuation. `:db/id` fills a field `db_id`, or else `id` unless another key does. A row fills a
/// tuple, or the fields of a struct in order.
///
/// # Errors
/// `ARGS_MISMATCH` if a value has another type, a required field has no key, two keys match one field, or a
/// reverse reference has no field.
pub fn from_edn<'a, T: Deserialize<'a>>(value: &'a Edn) -> Result<T, Error> {
    T::deserialize(Form { value, key: None }).map_err(|mismatch| {
        Error::new(Code::ArgsMismatch, format!("the result does not fit its type: {mismatch}"))
            .hint("use Option or #[serde(default)] for an attribute that can be missing, and rename a field to its whole key")
    })
}

/// A value, with the key that its errors name.
#[derive(Clone, Copy)]
struct Form<'a> {
    value: &'a Edn,
    key: Option<&'a Edn>,
}

impl<'a> Form<'a> {
    fn of(value: &'a Edn) -> Form<'a> {
        Form { value, key: None }
    }

    fn located<T>(self, result: Result<T, Mismatch>) -> Result<T, Mismatch> {
        result.map_err(|error| {
            self.key.map_or_else(|| error.clone(), |key| Mismatch::custom(format!("{key}: {error}")))
        })
    }

    /// The id, if the value is a reference that was pulled without a subpattern.
    fn id(self) -> Option<&'a Edn> {
        let is_bare = self.value.as_map()?.iter().all(|(key, _)| matches!(text_of(key), ID | IDENT));
        self.value.get(ID).filter(|_| is_bare)
    }

    /// The bytes, if the value is an array of them.
    fn bytes(self) -> Option<Vec<u8>> {
        let (_, text) = self.value.as_tagged().filter(|(tag, _)| *tag == "bytes")?;
        STANDARD.decode(text.as_str()?).ok()
    }

    fn visit<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match &self.value.node {
            Node::Nil => visitor.visit_unit(),
            Node::Bool(value) => visitor.visit_bool(*value),
            Node::Char(value) => visitor.visit_char(*value),
            Node::Long(value) => visitor.visit_i64(*value),
            Node::Double(value) => visitor.visit_f64(*value),
            Node::BigInt(value) => visitor.visit_string(value.to_string()),
            Node::BigDec(value) => visitor.visit_string(value.to_plain_string()),
            Node::Str(text) => visitor.visit_borrowed_str(text),
            Node::Keyword(name) => visitor.visit_borrowed_str(name.as_str()),
            Node::Symbol(name) => visitor.visit_borrowed_str(name.as_str()),
            Node::Uuid(value) => visitor.visit_string(uuid::Uuid::from_u128(value.bits()).to_string()),
            Node::Instant(millis) => {
                let mut text = String::new();
                instant::write(&mut text, *millis).map_err(Mismatch::custom)?;
                visitor.visit_string(text)
            }
            Node::List(items) | Node::Vector(items) | Node::Set(items) => {
                SeqDeserializer::new(items.iter().map(Form::of)).deserialize_any(visitor)
            }
            Node::Map(entries) => {
                let entries =
                    entries.iter().map(|(key, value)| (Form::of(key), Form { value, key: Some(key) }));
                MapDeserializer::new(entries).deserialize_any(visitor)
            }
            Node::Tagged(..) if let Some(bytes) = self.bytes() => visitor.visit_byte_buf(bytes),
            Node::Tagged(_, value) => Form::of(value).visit(visitor),
        }
    }
}

fn text_of(key: &Edn) -> &str {
    key.as_keyword().map(|name| name.as_str()).or_else(|| key.as_str()).unwrap_or_default()
}

/// Whether `key` is `name`, apart from namespace, case and punctuation. A reverse reference never is.
fn resembles(key: &str, name: &str) -> bool {
    !is_reverse(key) && !name.contains('/') && letters(own_name(key)).eq(letters(name))
}

fn letters(text: &str) -> impl Iterator<Item = char> {
    text.chars().filter(|it| it.is_alphanumeric()).flat_map(char::to_lowercase)
}

fn own_name(key: &str) -> &str {
    key.rsplit('/').next().unwrap_or(key)
}

fn is_reverse(key: &str) -> bool {
    own_name(key).starts_with('_')
}

/// The field that `key` of the map `entries` fills.
fn field_for<'a>(key: &str, entries: &[(Edn, Edn)], fields: &[&'a str]) -> Option<&'a str> {
    let find = |is_wanted: &dyn Fn(&str) -> bool| fields.iter().copied().find(|field| is_wanted(field));
    let keys = || entries.iter().map(|(key, _)| text_of(key));
    find(&|field| field == key).or_else(|| match key {
        ID => find(&|field| letters(field).eq(letters(ID))).or_else(|| {
            find(&|field| resembles(ID, field) && keys().all(|other| other == ID || !resembles(other, field)))
        }),
        _ => find(&|field| resembles(key, field) && keys().all(|other| other != field)),
    })
}

fn parsed<T: std::str::FromStr<Err: Display>>(number: impl Display) -> Result<T, Mismatch> {
    number.to_string().parse().map_err(Mismatch::custom)
}

impl<'a> IntoDeserializer<'a, Mismatch> for Form<'a> {
    type Deserializer = Form<'a>;

    fn into_deserializer(self) -> Form<'a> {
        self
    }
}

impl<'a> Deserializer<'a> for Form<'a> {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        self.located(self.visit(visitor))
    }

    fn deserialize_i64<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        self.located(match &self.value.node {
            Node::Instant(millis) => visitor.visit_i64(*millis),
            Node::BigInt(value) => parsed(value).and_then(|value| visitor.visit_i64(value)),
            _ => self.id().map_or(self, Form::of).visit(visitor),
        })
    }

    fn deserialize_u64<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        self.located(self.id().map_or(self, Form::of).visit(visitor))
    }

    fn deserialize_f64<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        self.located(match &self.value.node {
            Node::BigDec(value) => parsed(value).and_then(|value| visitor.visit_f64(value)),
            _ => self.visit(visitor),
        })
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        if self.value.is_nil() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.bytes() {
            Some(bytes) => self.located(SeqDeserializer::new(bytes.into_iter()).deserialize_any(visitor)),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(self, _: &str, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'a>>(
        self,
        _: &str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        let Some(entries) = self.value.as_map() else { return self.deserialize_any(visitor) };
        let mut named = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            let name = text_of(key);
            let field = field_for(name, entries, fields);
            if field.is_none() && is_reverse(name) {
                return self
                    .located(Err(Mismatch::custom(format!("the reverse reference {key} has no field"))));
            }
            named.push((field.unwrap_or(name), Form { value, key: Some(key) }));
        }
        if self.key.is_some() && self.id().is_some() && named.iter().all(|(name, _)| !fields.contains(name)) {
            return self.located(Err(Mismatch::custom("it has only an id, so pull it with a subpattern")));
        }
        self.located(MapDeserializer::new(named.into_iter()).deserialize_any(visitor))
    }

    /// A keyword, or a reference that is pulled with `:db/ident`, selects a variant as a key selects a field.
    fn deserialize_enum<V: Visitor<'a>>(
        self,
        _: &str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        let ident = self.value.get(IDENT).unwrap_or(self.value);
        if ident.as_map().is_some() || ident.as_long().is_some() {
            return self.located(Err(Mismatch::custom("it is an entity, so read its :db/ident")));
        }
        let name = text_of(ident);
        let mut similar = variants.iter().copied().filter(|variant| resembles(name, variant));
        let only = similar.next().filter(|_| similar.next().is_none() && !variants.contains(&name));
        self.located(visitor.visit_enum(only.unwrap_or(name).into_deserializer()))
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'a>>
        bool i8 i16 i32 i128 u8 u16 u32 u128 f32 char str string bytes byte_buf unit unit_struct tuple tuple_struct map
        identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use annals_edn::read_one;
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Deserialize, PartialEq)]
    enum Role {
        SiteAdmin,
    }

    #[derive(Debug, Default, Deserialize, PartialEq)]
    struct User {
        full_name: String,
        role: Option<Role>,
        manager: Option<Box<User>>,
        #[serde(default, rename = "user/_manager")]
        reports: Vec<User>,
    }

    fn read<T: for<'a> Deserialize<'a>>(text: &str) -> Result<T, Error> {
        from_edn(&read_one(text).unwrap())
    }

    #[test]
    fn a_pull_fills_nested_structs() {
        let named = |name: &str| User { full_name: name.into(), ..User::default() };
        let pulled = r#"{:db/id 1 :user/full-name "Ann" :user/role {:db/ident :role/site-admin}
                         :user/_manager [{:user/fullName "Bob" :user/manager {"full name" "Cy"}}]}"#;
        let reports = vec![User { manager: Some(named("Cy").into()), ..named("Bob") }];
        assert_eq!(
            read::<User>(pulled).unwrap(),
            User { role: Some(Role::SiteAdmin), reports, ..named("Ann") }
        );
        assert_eq!(read::<Option<User>>("nil").unwrap(), None);
    }

    #[test]
    fn rows_and_every_value_type_convert() {
        assert_eq!(
            read::<Vec<(i64, Option<f64>)>>("[[1 nil] [2N 1.50M]]").unwrap(),
            [(1, None), (2, Some(1.5))]
        );
        let row = r#"[#inst "1970-01-01T00:00:01Z" #bytes "AQI=" #float 0.5 1.50M :a/b]"#;
        let expected = (1000, vec![1, 2], 0.5, "1.50".to_owned(), "a/b".to_owned());
        assert_eq!(read::<(i64, Vec<u8>, f32, String, String)>(row).unwrap(), expected);
        assert!(
            read::<String>(r#"#inst "2026-03-04T05:06:07Z""#).unwrap().starts_with("2026-03-04T05:06:07")
        );
    }

    #[test]
    fn a_mismatch_names_its_key() {
        for (text, message) in [
            ("{:u/full-name \"a\" :u/manager {:u/full-name 1}}", ":u/manager: :u/full-name: invalid type"),
            ("{:u/full-name \"a\" :v/full-name \"b\"}", "duplicate field `full_name`"),
            ("{:u/name \"a\"}", "missing field `full_name`"),
        ] {
            let error = read::<User>(text).unwrap_err();
            assert!(error.message().contains(message), "{error}");
        }
    }
}
