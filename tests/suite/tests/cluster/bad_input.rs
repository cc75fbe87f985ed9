//! Invalid input on the command line gives a clear error and the exit code of its kind, and the server keeps running.

use annals_suite::harness::{Folder, assert_exit, errors};

/// Arguments, standard input, exit code, and what the message says.
type Case<'a> = (Vec<&'a str>, String, i32, &'a str);

fn cases<'a>(nested: &'a str) -> Vec<Case<'a>> {
    let none = String::new;
    let schema = "[{:db/ident :item/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
    vec![
        (vec!["transact", "items"], schema.to_string(), 0, ""),
        (vec!["transact", "items"], "[{:item/m 1}]".to_string(), 12, ":item/m"),
        (vec!["transact", "items"], "[{:item/n \"one\"}]".to_string(), 12, ":item/n"),
        (vec!["transact", "items"], "[{:item/n 1]".to_string(), 12, "]"),
        (vec!["transact", "items"], nested.to_string(), 12, "nesting depth"),
        (vec!["query", "items", nested], none(), 12, "nesting depth"),
        (vec!["query", "items", "[:find ?x :where [?e :item/n ?n]]"], none(), 12, "?x"),
        (vec!["query", "items", "[:find ?e :where [?e :item/n"], none(), 12, ""),
        (vec!["query", "nowhere", "[:find ?e :where [?e :item/n _]]"], none(), 15, "nowhere"),
        (vec!["db", "create", "no/such name"], none(), 12, "DB_NAME"),
        (vec!["db", "create", "items"], none(), 16, "items"),
        (vec!["db", "delete", "nowhere"], none(), 15, "nowhere"),
        (vec!["query", "items"], none(), 2, "QUERY"),
    ]
}

#[test]
fn bad_input_is_refused_and_the_server_lives() {
    let folder = Folder::serving(&[]);
    folder.ok("db create items");
    let nested = "[".repeat(100_000);
    let mut failures = Vec::new();
    for (arguments, input, code, says) in cases(&nested) {
        let output = folder.run(&arguments, &input);
        let message = errors(&output);
        if output.status.code() != Some(code) || !message.contains(says) {
            let shown: Vec<String> =
                arguments.iter().map(|argument| argument.chars().take(60).collect()).collect();
            let message: String = message.chars().take(300).collect();
            failures.push(format!("{shown:?}: {:?} instead of {code}, {says:?}: {message}", output.status));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert_lives(&folder);
}

#[test]
fn a_transaction_of_10_megabytes() {
    let folder = Folder::serving(&[]);
    folder.ok("db create items");
    let text = format!("[{{:db/doc \"{}\"}}]", "x".repeat(10 << 20));
    assert_exit(&folder.run(&["transact", "items"], &text), 12, "TX_TOO_LARGE");
    assert_lives(&folder);
}

#[test]
fn a_certificate_of_another_authority() {
    let folder = Folder::serving(&[]);
    let other = folder.path().join("other");
    folder.shell().ok("cert ca --dir other");
    folder.shell().ok("cert client me --role admin --dir other");
    let mut profile = folder.profile();
    (profile.cert, profile.key) = (other.join("client-me.pem"), other.join("client-me.key"));
    // The client sees by itself that its certificate is not of the authority it trusts.
    assert_exit(&list_with(&folder, &profile), 12, "client-me.pem");
    // With the stranger's authority it does not trust the server either.
    profile.ca = other.join("ca.pem");
    assert_exit(&list_with(&folder, &profile), 13, "certificate");
    assert_lives(&folder);
}

fn assert_lives(folder: &Folder) {
    folder.ok("db list");
}

fn list_with(folder: &Folder, profile: &annals_client::Profile) -> std::process::Output {
    profile.save(&folder.path().join("stranger.toml")).expect("the directory is writable");
    folder.shell().output("--profile stranger.toml db list")
}
