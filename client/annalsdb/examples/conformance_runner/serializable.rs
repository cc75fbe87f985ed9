//! The request `run_transaction`.

use annalsdb::{Code, Error, Result, Tx};
use serde_json::{Value, json};

use crate::Runner;
use crate::values::{edn_text, from_json, items, string};

impl Runner {
    pub async fn run_transaction(&self, request: &Value) -> Result<Value> {
        let mut runs = 0;
        let run = self.client.run_transaction(string(&request["db"]), |tx| {
            runs += 1;
            async move {
                for step in items(&request["steps"]) {
                    self.step(&tx, step, runs == 1).await?;
                }
                if request["abort"] == true { Err(Error::new(Code::Cancelled, "aborted")) } else { Ok(()) }
            }
        });
        match run.await {
            Err(error) if error.message() != "aborted" => Err(error),
            _ => Ok(json!({"runs": runs})),
        }
    }

    async fn step(&self, tx: &Tx, step: &Value, is_first_run: bool) -> Result<()> {
        let (op, client, timeout_ms) = (string(&step["op"]), self.client.clone(), self.timeout_ms);
        let execute =
            async move || Box::pin(Runner::new(client, timeout_ms).execute(op, step)).await.map(drop);
        match step["via"].as_str() {
            None if op == "query" => {
                let args = Vec::from_iter(items(&step["args"]).iter().map(from_json));
                tx.query(string(&step["query"]), &args).await.map(drop)
            }
            None => tx.transact(&edn_text(&step["data"])),
            Some("outer") => execute().await,
            Some(_) if is_first_run => {
                let runtime = tokio::runtime::Handle::current();
                std::thread::scope(|scope| scope.spawn(|| runtime.block_on(execute())).join())
                    .expect("the rival does not panic")
            }
            Some(_) => Ok(()),
        }
    }
}
