//! Spelling suggestions for unknown names.

/// Returns the known name that is most similar to `name`, if it is close enough to be a likely typo. The distance
/// counts insertions, deletions, substitutions and transpositions of adjacent characters.
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // Truncate: no real name is this long, and a comparison costs the product of both lengths.
    let name = name.char_indices().nth(64).map_or(name, |(end, _)| &name[..end]);
    let letters = name.chars().count();
    let best = known
        .map(|known| (strsim::osa_distance(name, known), known))
        .min_by_key(|(distance, _)| *distance)?;
    (best.0 <= 1 + letters / 4 && best.0 < letters).then_some(best.1)
}
