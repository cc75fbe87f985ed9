//! Converts results to types that implement [`serde::Deserialize`].

use std::fmt::Display;

use annals_edn::{Code, Edn, Error, Node, instant};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::value::{Error as Mismatch, MapDeserializer, SeqDeserializer};
use serde::de::{Deserialize, Deserializer, Error as _, IntoDeserializer, Visitor};

/// Converts the result of a pull or a query to `T`.
///
/// A key fills the field that is renamed to it, such as `user/_manager`, or else the field with its name, ignoring
/// namespace, case and punctuation. A row fills a tuple, or the fields of a struct in order.
///
/// # Errors
/// `ARGS_MISMATCH` if a value has another type, a required field has no key, or two keys match one field.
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
    fn letters(text: &str) -> impl Iterator<Item = char> {
        text.chars().filter(|it| it.is_alphanumeric()).flat_map(char::to_lowercase)
    }
    let own = key.rsplit('/').next().unwrap_or(key);
    !own.starts_with('_') && !name.contains('/') && letters(own).eq(letters(name))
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
            _ => self.visit(visitor),
        })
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
        let is_free = |field: &str| entries.iter().all(|(key, _)| text_of(key) != field);
        let entry = |(key, value): &'a (Edn, Edn)| {
            let name = text_of(key);
            let similar = fields
                .iter()
                .copied()
                .find(|field| !fields.contains(&name) && resembles(name, field) && is_free(field));
            (similar.unwrap_or(name), Form { value, key: Some(key) })
        };
        self.located(MapDeserializer::new(entries.iter().map(entry)).deserialize_any(visitor))
    }

    /// A keyword, or a reference that is pulled with `:db/ident`, selects a variant as a key selects a field.
    fn deserialize_enum<V: Visitor<'a>>(
        self,
        _: &str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        let ident =
            self.value.as_map().unwrap_or_default().iter().find(|(key, _)| text_of(key) == "db/ident");
        let name = text_of(ident.map_or(self.value, |(_, ident)| ident));
        let similar =
            variants.iter().copied().find(|variant| !variants.contains(&name) && resembles(name, variant));
        self.located(visitor.visit_enum(similar.unwrap_or(name).into_deserializer()))
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'a>>
        bool i8 i16 i32 i128 u8 u16 u32 u64 u128 f32 char str string bytes byte_buf unit unit_struct tuple tuple_struct map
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
