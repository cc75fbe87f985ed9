//! Derives column names that SQL accepts without quotes.

use std::collections::HashSet;

/// One name per original, such as `release_title` for `release/title`, or `count_r` for `(count ?r)`. Names that would
/// be equal, ignoring case, get the suffixes `_2`, `_3` and so on.
pub fn for_sql(originals: &[&str]) -> Vec<String> {
    let plain: Vec<String> = originals.iter().copied().map(identifier).collect();
    let reserved: HashSet<String> = plain.iter().map(|name| name.to_lowercase()).collect();
    let mut taken = HashSet::new();
    let unique = |name: String| {
        if taken.insert(name.to_lowercase()) {
            return name;
        }
        let is_free =
            |name: &String| !reserved.contains(&name.to_lowercase()) && taken.insert(name.to_lowercase());
        (2_usize..).map(|number| format!("{name}_{number}")).find(is_free).unwrap_or_default()
    };
    plain.into_iter().map(unique).collect()
}

fn identifier(original: &str) -> String {
    // A pull is named after its variable, because its pattern can be long.
    let pulled =
        original.strip_prefix("(pull ").and_then(|rest| rest.split(' ').find(|word| word.starts_with('?')));
    let words =
        pulled.unwrap_or(original).split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    let name = words.collect::<Vec<_>>().join("_");
    match name.chars().next() {
        None => "value".to_owned(),
        Some(first) if first.is_numeric() => format!("_{name}"),
        Some(_) => name,
    }
}
