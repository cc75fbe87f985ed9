//! Tests a schema file, a limit and a policy on a disposable server. The argument is tests/clients/testing/schema.edn.

use annals_client::testing::{Key, TestServer};
use annals_client::{Code, Edn, Error, Kind};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let schema = std::env::args().nth(1).expect("the argument is the schema file");
    let server = TestServer::with_settings(&[("limits.string_bytes", "1000")])?;
    for _repeatedly in 0..2 {
        server.apply_schema("docs", &schema)?;
    }
    let admin = server.connect()?;
    admin.transact("docs", r#"[[:doc/add 1 "Ours"] [:doc/add 2 "Theirs"]]"#).await?;
    let too_long = admin.transact("docs", &format!(r#"[[:doc/add 1 "{}"]]"#, "x".repeat(1001))).await;
    assert_eq!(too_long.err().map(|error| error.code()), Some(Code::ValueOutOfRange));

    let key = Key::new("acme", "docs")
        .claim("tenant", &Edn::long(1))
        .claim("title", &Edn::string("New"))
        .read_policy("(doc/of-tenant? ?e ?claim/tenant)")
        .write_policy("(doc/titled? ?e ?claim/title)")
        .function("doc/add");
    let tenant = server.connect_with_key(&server.create_key(&key)?)?;
    tenant.transact("docs", r#"[[:doc/add 1 "New"]]"#).await?;
    let denied = tenant.transact("docs", r#"[[:doc/add 1 "Other"]]"#).await;
    assert_eq!(denied.err().map(|error| error.kind()), Some(Kind::Forbidden));
    let titles = tenant.db("docs").await?.query("[:find [?t ...] :where [_ :doc/title ?t]]", &[]).await?;
    assert_eq!(titles.to_string(), r#"["New" "Ours"]"#);

    assert!(
        server.apply_schema("docs", "absent.edn").is_err_and(|error| error.message().contains("absent.edn"))
    );
    assert!(
        TestServer::with_settings(&[("no.such", "1")])
            .is_err_and(|error| error.message().contains("no.such"))
    );
    Ok(())
}
