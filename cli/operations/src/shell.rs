//! Formats commands that the user can paste into a shell.

/// Quotes `text` as one shell word, if necessary.
pub fn word(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_./:,@%+=".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "'\\''"))
}

/// The command that runs this executable: its name if `PATH` resolves to it, otherwise its path.
pub fn program() -> String {
    let name = "annals";
    let Ok(here) = std::env::current_exe().and_then(|path| path.canonicalize()) else {
        return name.to_owned();
    };
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found =
        std::env::split_paths(&path).map(|directory| directory.join(name)).find(|file| file.is_file());
    if found.and_then(|file| file.canonicalize().ok()).is_some_and(|found| found == here) {
        return name.to_owned();
    }
    let directory =
        std::env::current_dir().and_then(|directory| directory.canonicalize()).unwrap_or_default();
    let from_here = here.strip_prefix(&directory).map(|rest| std::path::PathBuf::from(".").join(rest));
    word(&from_here.unwrap_or(here).to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_stays_one() {
        assert_eq!(word("a/b.toml"), "a/b.toml");
        assert_eq!(word("my data"), "'my data'");
        assert_eq!(word("it's"), "'it'\\''s'");
    }
}
