//! Looks up a password in a `.pgpass` file.

use std::path::Path;

/// The password of the first line that matches `wanted`: the host, the port, the database and the user. As in psql, a
/// file that other users can access is ignored.
pub(super) fn find(path: &Path, wanted: [&str; 4]) -> Option<String> {
    let text = std::fs::read(path).ok().filter(|_| is_private(path, false))?;
    String::from_utf8_lossy(&text)
        .lines()
        .filter(|line| !line.starts_with('#'))
        .find_map(|line| password(line, wanted))
}

/// Whether only its owner can access a file. With `allows_group`, the group of a file of root may read it.
#[cfg(unix)]
pub(super) fn is_private(path: &Path, allows_group: bool) -> bool {
    use std::os::unix::fs::MetadataExt;
    path.metadata()
        .is_ok_and(|file| file.mode() & if allows_group && file.uid() == 0 { 0o037 } else { 0o077 } == 0)
}

#[cfg(not(unix))]
pub(super) fn is_private(_: &Path, _: bool) -> bool {
    true
}

fn password(line: &str, wanted: [&str; 4]) -> Option<String> {
    let mut rest = line;
    for wanted in wanted {
        rest =
            rest.strip_prefix("*:").or_else(|| Some(field(rest)).filter(|(found, _)| found == wanted)?.1)?;
    }
    Some(field(rest).0)
}

/// The first field without its escapes, and what follows its colon.
fn field(text: &str) -> (String, Option<&str>) {
    let (mut field, mut chars) = (String::new(), text.chars());
    while let Some(c) = chars.next() {
        match c {
            ':' => return (field, Some(chars.as_str())),
            '\\' => field.push(chars.next().unwrap_or(c)),
            _ => field.push(c),
        }
    }
    (field, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_matches_by_its_first_four_fields() {
        let find = |line: &str| password(line, ["::1", "5432", "shop", "ann"]);
        assert_eq!(find(r"\:\:1:5432:shop:ann:a\:b\\c:comment").as_deref(), Some(r"a:b\c"));
        assert_eq!(find("*:*:*:ann:*").as_deref(), Some("*"));
        for line in ["*:*:*:bob:x", "*:5433:*:*:x", r"\*:*:*:*:x", "*:*:*:ann"] {
            assert_eq!(find(line), None, "{line}");
        }
    }
}
