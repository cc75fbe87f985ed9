//! Signs up a user as typed, then lists everyone of that name.

use std::io::Write;

use annals_client::{Client, Edn, Keyword, Node, Profile, Read};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let typed: Vec<String> = std::env::args().skip(1).collect();
    let [email, name] = typed.as_slice() else { return Err("give an email and a name".into()) };
    let client = Client::new(&Profile::load(&Profile::locate(None))?)?;

    let user = vec![(keyword("user/email"), string(email)), (keyword("user/name"), string(name))];
    let forms = Node::Vector(vec![Node::Map(user).into()]);
    client.transact("shop", &forms.to_string()).await?;

    let query = "[:find ?email :in $ ?name :where [?u :user/name ?name] [?u :user/email ?email]]";
    let mut rows = client.query("shop", query, &[string(name).to_string()], &Read::default()).await?;
    while let Some(row) = rows.next().await? {
        let Node::Str(email) = &row[0].node else { return Err("a string was expected".into()) };
        writeln!(std::io::stdout(), "{email}")?;
    }
    Ok(())
}

fn keyword(name: &str) -> Edn {
    Edn::new(Node::Keyword(Keyword::new(name)))
}

fn string(typed: &str) -> Edn {
    Edn::new(Node::Str(typed.into()))
}
