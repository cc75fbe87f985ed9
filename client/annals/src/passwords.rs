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
/// A shorter text would also match the words of a message.
const MIN_SECRET_BYTES: usize = 3;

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
pub fn without(message: String, argument: &str) -> String {
    let lowercase = argument.to_ascii_lowercase();
    let named = lowercase
        .match_indices("password")
        .filter_map(|(at, name)| Some(argument[at + name.len()..].trim_start().strip_prefix('=')?.trim()));
    let in_url =
        argument.split_once("://").and_then(|(_, rest)| Some(rest.rsplit_once('@')?.0.split_once(':')?.1));
    // A message can quote the whole argument, or only a word of it.
    let words = |secret| str::split(secret, [' ', ';', '&', '\'', '"']).find(|word| !word.is_empty());
    let secrets = named.chain(in_url).flat_map(|secret| [Some(secret), words(secret)]).flatten();
    secrets
        .filter(|secret| secret.len() >= MIN_SECRET_BYTES)
        .fold(message, |message, secret| message.replace(secret, HIDDEN))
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
            "DATABASE_URL=postgres://ann:secret@db/shop",
            "\"postgres://ann:secret@db\"",
        ];
        for argument in arguments {
            let message = without(format!("{argument} or {argument:?} is not valid"), argument);
            assert!(!message.contains("secret") && message.ends_with("is not valid"), "{message}");
        }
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
