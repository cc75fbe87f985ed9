//! Parses column names: an attribute's ident or plain words, optionally followed by a type and properties as exports
//! write them: `item/price:bigdec`, `item/tags:keyword:many`, `item/code:string:identity`.

use crate::cell::is_formula;
use crate::schema::{Type, Unique};

/// A parsed column name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Header<'a> {
    /// without type and properties, and without a leading colon
    pub name: &'a str,
    /// it has a leading colon, and is used as an ident unchanged
    pub is_ident: bool,
    /// the type, if specified
    pub value_type: Option<Type>,
    /// has cardinality many
    pub many: bool,
    /// unique
    pub unique: Option<Unique>,
    /// is a component
    pub component: bool,
}

impl Header<'_> {
    /// Parses a column name. A suffix after a colon that is not a type is part of the name.
    pub fn read(text: &str) -> Header<'_> {
        // An export puts quotes around a name that a spreadsheet would evaluate.
        let unquoted = text.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
        let text = unquoted.filter(|name| is_formula(name)).unwrap_or(text);
        let whole = text.strip_prefix(':').unwrap_or(text);
        let mut header = Header::typed(whole).unwrap_or(Header { name: whole, ..Header::default() });
        header.is_ident = whole != text && annals_edn::is_name(header.name);
        header
    }

    /// Reads the properties and the type from the end, since an ident may contain colons itself.
    fn typed(text: &str) -> Option<Header<'_>> {
        let mut header = Header { name: text, ..Header::default() };
        while header.value_type.is_none() {
            let (name, word) = header.name.rsplit_once(':')?;
            header.name = name;
            match word {
                "many" => header.many = true,
                "component" => header.component = true,
                "identity" => header.unique = Some(Unique::Identity),
                "unique" => header.unique = Some(Unique::Value),
                _ => header.value_type = Some(Type::named(word)?),
            }
        }
        Some(header)
    }

    /// True if the column name has the form of an attribute ident.
    pub fn is_attribute(&self) -> bool {
        self.is_ident || (self.name.contains('/') && annals_edn::is_name(self.name))
    }
}

/// Converts words to an attribute name: `First Name`, `first_name` and `firstName` become `first-name`.
#[must_use]
pub fn slug(words: &str) -> String {
    let mut slug = String::new();
    let mut after_small = false;
    for c in words.chars() {
        if c.is_alphanumeric() {
            if c.is_uppercase() && after_small {
                slug.push('-');
            }
            slug.extend(c.to_lowercase());
            after_small = c.is_lowercase();
        } else {
            after_small = false;
            if !slug.is_empty() && !slug.ends_with('-') {
                slug.push('-');
            }
        }
    }
    slug.truncate(slug.trim_end_matches('-').len());
    slug
}

/// Normalizes a name, so that different spellings compare equal.
pub fn folded(words: &str) -> String {
    words.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// True if `name`, as a flag specifies it, may mean `column`.
pub fn is_called(column: &str, name: &str) -> bool {
    let (header, name) = (Header::read(column), name.strip_prefix(':').unwrap_or(name));
    column == name || header.name == name || folded(header.name) == folded(name)
}

/// The characters of a name that carry meaning but that [`folded`] drops, such as `$`, `%` and `+`.
pub fn symbols(words: &str) -> String {
    let is_symbol = |c: &char| !c.is_alphanumeric() && !c.is_whitespace() && !"_-.,:/()[]'\"?".contains(*c);
    let mut symbols: String = words.chars().filter(is_symbol).collect();
    // A hyphen at either end is a minus sign.
    symbols.extend((words.starts_with('-') || words.ends_with('-')).then_some('-'));
    symbols
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_become_names() {
        let cases = [
            ("First Name", "first-name"),
            ("first_name", "first-name"),
            ("firstName", "first-name"),
            ("  Größe (cm) ", "größe-cm"),
            ("NAME", "name"),
            ("%", ""),
        ];
        for (words, name) in cases {
            assert_eq!(slug(words), name, "{words}");
        }
        assert_eq!(folded("First Name"), folded("FIRSTNAME"));
    }

    #[test]
    fn properties_follow_the_type() {
        let code = Header::read(":item/code:string:identity");
        assert_eq!(
            (code.is_attribute(), code.name, code.unique),
            (true, "item/code", Some(Unique::Identity))
        );
        let tags = Header::read("tags:keyword:many");
        assert_eq!((tags.name, tags.value_type, tags.many), ("tags", Some(Type::Keyword), true));
        assert_eq!(Header::read("Time: start").name, "Time: start");
        assert!(Header::read("km/h").is_attribute() && Header::read(":name").is_attribute());
        assert!(!Header::read("Price / unit").is_attribute() && !Header::read("name").is_attribute());
    }
}
