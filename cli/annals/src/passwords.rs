//! Hides the password in an argument that is the connection string of another database.
//!
//! Only the source of `annals import` needs it. Given anywhere else by mistake, it would appear in error messages and in the
//! log of a server.

use std::ffi::OsString;

/// The beginnings of the schemes of database URLs.
const SCHEMES: [&str; 10] = [
    "postgres",
    "jdbc:",
    "mysql",
    "mariadb",
    "mssql",
    "sqlserver",
    "oracle",
    "mongodb",
    "redis",
    "cockroach",
];
const HIDDEN: &str = "***";

/// `argument` without its password, if it is a connection string or an option with one as its value.
pub fn hidden(argument: &OsString) -> OsString {
    let text = argument.to_string_lossy();
    let value_at = text.find('=').filter(|_| text.starts_with("--")).map_or(0, |at| at + 1);
    let (option, value) = text.split_at(value_at);
    let lowercase = value.to_ascii_lowercase();
    let is_url = SCHEMES.iter().any(|scheme| lowercase.starts_with(scheme)) && value.contains(":/");
    let is_keywords = ["host=", "hostaddr=", "dbname=", "user="].iter().any(|key| value.starts_with(key));
    if !is_url && !is_keywords {
        return argument.clone();
    }
    // A password that is not escaped can contain any separator.
    let end = lowercase.find("password=").map_or(value.len(), |at| at + "password=".len());
    let (start, rest) =
        (value.find(":/").map_or(0, |at| at + 1), if end < value.len() { HIDDEN } else { "" });
    let colon = value[..end].get(start..).and_then(|it| it.find(':')).map(|at| start + at + 1);
    match colon.zip(value.rfind('@')).filter(|(colon, at)| is_url && colon <= at) {
        Some((colon, at)) if at < end => {
            format!("{option}{}{HIDDEN}{}{rest}", &value[..colon], &value[at..end])
        }
        Some((colon, _)) => format!("{option}{}{HIDDEN}", &value[..colon]),
        None if rest.is_empty() => return argument.clone(),
        None => format!("{option}{}{rest}", &value[..end]),
    }
    .into()
}

/// `message` without the passwords in `argument`, which may be anything.
///
/// A password is replaced only where the text before it is quoted too. Otherwise a password such as `postgres` would
/// garble the message, and could be read from the gaps.
pub fn without(message: String, argument: &str) -> String {
    // The strings of a query or a transaction are data.
    if argument.starts_with(['[', '{', '(']) {
        return message;
    }
    let lowercase = argument.to_ascii_lowercase();
    let names = lowercase.match_indices("password").chain(lowercase.match_indices("pwd"));
    let named = names.filter_map(|(at, name)| {
        let value = argument[at + name.len()..].trim_start().strip_prefix('=')?.trim_start();
        let value = value.trim_start_matches(['\'', '"']);
        Some((&argument[at..argument.len() - value.len()], value.trim_end(), ""))
    });
    let credentials = argument.split_once("://").map_or(argument, |(_, rest)| rest).rsplit_once('@');
    let in_url = credentials.and_then(|(credentials, _)| Some((":", credentials.split_once(':')?.1, "@")));
    named.chain(in_url).fold(message, |message, (before, secret, after)| {
        // A message can quote the whole argument, or only up to the next separator.
        let word = secret.split([' ', ';', '&', '\'', '"']).next().unwrap_or_default();
        [secret, word].into_iter().filter(|secret| !secret.is_empty()).fold(message, |message, secret| {
            let quoted = format!("{before}{secret}{after}");
            let (escaped, hidden) = (quoted.escape_debug().to_string(), format!("{before}{HIDDEN}{after}"));
            message.replace(&quoted, &hidden).replace(&escaped.replace("\\'", "'"), &hidden)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_loses_the_password_of_any_argument() {
        let arguments = [
            "port=1 password = secret host=db",
            "Host=db;Password=secret;Port=1",
            "password='secret too'",
            "password=\"secret\"",
            "Server=db;Pwd=secret",
            "ann:secret@db/shop",
            "DATABASE_URL=postgres://ann:secret@db/shop",
            "\"postgres://ann:secret@db\"",
        ];
        for argument in arguments {
            let message = without(format!("{argument} or {argument:?} is not valid"), argument);
            assert!(!message.contains("secret") && message.ends_with("is not valid"), "{message}");
        }
    }

    #[test]
    fn a_password_that_is_a_word_of_the_message_leaves_it_unchanged() {
        let message = "database \"postgres_dev\" does not exist; write postgres://USER@HOST";
        assert_eq!(without(message.to_owned(), "postgres://postgres:postgres@db/postgres_dev"), message);
    }

    #[test]
    fn only_the_password_of_a_connection_string_is_hidden() {
        let cases = [
            ("postgres://ann:se:c/r@et@db:5432/shop", "postgres://ann:***@db:5432/shop"),
            ("--only=POSTGRESQL+psycopg://ann:secret@db", "--only=POSTGRESQL+psycopg://ann:***@db"),
            (
                "jdbc:postgresql://db/shop?user=ann&password=se&cret",
                "jdbc:postgresql://db/shop?user=ann&password=***",
            ),
            ("postgres://db:1/shop?password=se@cret", "postgres://db:***"),
            ("host=db password=secret user=ann", "host=db password=***"),
        ];
        for (argument, expected) in cases {
            assert_eq!(hidden(&argument.into()), expected);
        }
        for argument in
            ["postgres://ann@db:5432/shop", "s3://bucket/a:b@c", "\"postgres://a:b@c\"", "postgres.csv"]
        {
            assert_eq!(hidden(&argument.into()), argument);
        }
    }
}
