//! Counts in messages.

use std::fmt::Display;

/// A count with its noun, which must have a regular plural: `1 row`, `2 rows`, `2 new entities`.
#[must_use]
pub fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    match noun.strip_suffix('y') {
        _ if count == "1" => format!("1 {noun}"),
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{count} {stem}ies"),
        _ => format!("{count} {noun}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_count_of_one_takes_the_singular() {
        assert_eq!([0, 1, 11].map(|count| counted(count, "row")), ["0 rows", "1 row", "11 rows"]);
        assert_eq!([1, 2].map(|count| counted(count, "new entity")), ["1 new entity", "2 new entities"]);
        assert_eq!(counted(2, "day"), "2 days");
    }
}
