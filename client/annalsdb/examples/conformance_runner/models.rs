//! The types of the operation `fill`.

use annals_edn::read_one;
use annalsdb::{Db, Edn, Result, from_edn};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::values::{edn_text, string};

#[derive(Deserialize)]
enum Plan {
    Paid,
}

#[derive(Deserialize)]
enum Status {
    PaidOut,
}

#[derive(Deserialize)]
struct User {
    name: String,
    #[serde(default)]
    follows: Vec<User>,
    #[serde(default, rename = "user/_follows")]
    followers: Vec<User>,
    plan: Option<Plan>,
}

#[derive(Deserialize)]
struct Fan {
    name: String,
    #[serde(default)]
    follows: Vec<Fan>,
}

#[derive(Deserialize)]
struct Order {
    id: Option<i64>,
    status: Option<Status>,
    user: Option<i64>,
}

#[derive(Deserialize)]
struct Ids {
    db_id: i64,
    id: Option<i64>,
}

pub async fn fill(db: &Db, request: &Value) -> Result<Value> {
    let found = match request["query"].as_str() {
        Some(query) => {
            let rows = db.query(query, &[]).await?;
            let row = &rows.as_set().or(rows.as_seq()).expect("a relation")[0];
            row.as_seq().map_or(row, |columns| &columns[0]).clone()
        }
        None => db.pull(string(&request["pattern"]), &read_one(&edn_text(&request["entity"]))?).await?,
    };
    let names = |users: &[User]| Vec::from_iter(users.iter().map(|user| user.name.clone()));
    let long = |n: Option<i64>| n.map(|n| json!({"long": n.to_string()}));
    Ok(match string(&request["model"]) {
        "user" => shown(&found, |it: User| {
            json!([it.name, names(&it.follows), names(&it.followers), it.plan.map(|Plan::Paid| "plan/paid")])
        }),
        "fan" => {
            shown(&found, |it: Fan| json!([it.name, Vec::from_iter(it.follows.iter().map(|fan| &fan.name))]))
        }
        "order" => shown(&found, |it: Order| {
            json!([long(it.id), it.status.map(|Status::PaidOut| "order.status/paid-out"), long(it.user)])
        }),
        _ => shown(&found, |it: Ids| json!([long(Some(it.db_id)), long(it.id)])),
    })
}

fn shown<'a, T: Deserialize<'a>>(found: &'a Edn, fields: impl Fn(T) -> Value) -> Value {
    from_edn::<Option<T>>(found).map_or_else(|_| "mismatch".into(), |model| model.map(fields).into())
}
