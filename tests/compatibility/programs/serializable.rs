//! Books a room in a serializable transaction.

use annalsdb::{Edn, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = annalsdb::connect("memory:").await?;
    client.create_database("hotel", Default::default(), true).await?;
    client
        .transact(
            "hotel",
            "[{:db/ident :booking/room :db/valueType :db.type/long
                                :db/cardinality :db.cardinality/one :db/index true}]",
        )
        .await?;
    let booked = client
        .run_transaction("hotel", |tx| async move {
            let taken = tx
                .query("[:find ?b . :in $ ?room :where [?b :booking/room ?room]]", &[Edn::long(12)])
                .await?;
            if taken.is_nil() {
                tx.transact("[{:booking/room 12}]")?;
            }
            Ok::<_, Error>(taken.is_nil())
        })
        .await?;
    assert!(booked.value && booked.report.is_some());

    // A web handler sets this as a cookie, and any worker then reads at least that state.
    let cookie = client.read_token("hotel");
    let rooms = "[:find [?room ...] :where [_ :booking/room ?room]]";
    let rooms = client.at_least(&cookie)?.query("hotel", rooms, &[], &Default::default()).await?;
    assert_eq!(rooms.answer().await?.to_string(), "[12]");
    Ok(())
}
