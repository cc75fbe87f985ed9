//! Two AWS Lambda functions on one bucket, with no server: `writer` adds a note, and `reader` lists an author's notes.
//!
//! The function's handler setting selects one of them, and `ANNALS_TARGET` is the URL of the store. See
//! docs/library.md for the deployment. The last part of this file is a minimal client of Lambda's runtime API.

use std::time::{Duration, SystemTime};

use annalsdb::{Client, Code, Edn, Error, Result, TxId};
use http_body_util::BodyExt;
use hyper::body::Bytes;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::client::legacy::{Client as HttpClient, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};

const DATABASE: &str = "notes";
const NOTES_BY_AUTHOR: &str =
    "[:find ?note ?text :in $ ?author :where [?note :note/author ?author] [?note :note/text ?text]]";
/// The time that is kept to report a timeout before Lambda ends the invocation.
const MARGIN: Duration = Duration::from_millis(200);

type Failure = Box<dyn std::error::Error>;

enum Handler {
    Writer,
    Reader,
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let runtime = Runtime::new()?;
    // The client and its caches last as long as the instance, which may be frozen at any moment.
    let (handler, client) = match start().await {
        Ok(started) => started,
        Err(error) => {
            runtime.report("init", &error).await?;
            return Err(error.into());
        }
    };
    loop {
        let Invocation { path, event, timeout } = runtime.next().await?;
        let result = match handler {
            Handler::Writer => add_note(&client, &event, timeout).await,
            Handler::Reader => list_notes(&client, &event).await,
        };
        match result {
            Ok(response) => runtime.respond(&path, &response).await?,
            Err(error) => runtime.report(&path, &error).await?,
        }
    }
}

async fn start() -> Result<(Handler, Client)> {
    let setting =
        |name| std::env::var(name).map_err(|_| Error::new(Code::Config, format!("{name} is not set")));
    let handler = match setting("_HANDLER")?.as_str() {
        "writer" => Handler::Writer,
        "reader" => Handler::Reader,
        other => {
            return Err(Error::new(Code::Config, format!("the handler is {other}, not writer or reader")));
        }
    };
    Ok((handler, annalsdb::connect(&setting("ANNALS_TARGET")?).await?))
}

/// Handles `{"idempotency_key": UUID, "author": …, "text": …}`.
async fn add_note(client: &Client, event: &Value, timeout: Duration) -> Result<Value> {
    // The caller's key is the transaction id, so a retry by the caller or by Lambda adds nothing, on any instance.
    let id = TxId::parse(field(event, "idempotency_key")?)?;
    // The transaction is built from values, so no text can change its structure.
    let note = Edn::map(vec![
        (Edn::keyword("note/author"), Edn::string(field(event, "author")?)),
        (Edn::keyword("note/text"), Edn::string(field(event, "text")?)),
    ]);
    let report = client.transact_as(DATABASE, &Edn::vector(vec![note]).to_string(), id, timeout).await?;
    Ok(json!({ "t": report.t, "replayed": report.replayed }))
}

/// Handles `{"author": …}`. The result has every note that a writer has acknowledged, oldest first.
async fn list_notes(client: &Client, event: &Value) -> Result<Value> {
    let author = Edn::string(field(event, "author")?);
    let db = client.db(DATABASE).await?;
    let result = db.query(NOTES_BY_AUTHOR, &[author]).await?;
    let rows = result.as_set().unwrap_or_default().iter().filter_map(Edn::as_seq);
    let mut notes: Vec<_> = rows.map(|row| (row[0].as_long(), row[1].as_str())).collect();
    notes.sort_unstable();
    Ok(json!({ "t": db.basis_t(), "notes": notes.iter().map(|(_, text)| text).collect::<Vec<_>>() }))
}

fn field<'a>(event: &'a Value, name: &str) -> Result<&'a str> {
    let missing = || Error::new(Code::InvalidArgument, format!("the event has no string named {name}"));
    event[name].as_str().ok_or_else(missing)
}

/// Lambda's runtime API. The crate `lambda_runtime` can take its place.
struct Runtime {
    http: HttpClient<HttpConnector, String>,
    address: String,
}

struct Invocation {
    /// The path to which its outcome is sent.
    path: String,
    event: Value,
    timeout: Duration,
}

impl Runtime {
    fn new() -> Result<Runtime, Failure> {
        let address =
            std::env::var("AWS_LAMBDA_RUNTIME_API").map_err(|_| "AWS_LAMBDA_RUNTIME_API is not set")?;
        Ok(Runtime { http: HttpClient::builder(TokioExecutor::new()).build_http(), address })
    }

    /// Waits for an invocation, without a deadline: the instance is frozen until there is one.
    async fn next(&self) -> Result<Invocation, Failure> {
        let response = self.call(Method::GET, "invocation/next", String::new()).await?;
        let header = |name| {
            let value = response.headers().get(name).and_then(|value| value.to_str().ok());
            value.ok_or_else(|| format!("the invocation has no header {name}"))
        };
        let deadline = Duration::from_millis(header("lambda-runtime-deadline-ms")?.parse()?);
        Ok(Invocation {
            path: format!("invocation/{}", header("lambda-runtime-aws-request-id")?),
            event: serde_json::from_slice(response.body()).unwrap_or_default(),
            timeout: deadline.saturating_sub(SystemTime::UNIX_EPOCH.elapsed()? + MARGIN),
        })
    }

    async fn respond(&self, path: &str, response: &Value) -> Result<(), Failure> {
        self.call(Method::POST, &format!("{path}/response"), response.to_string()).await.map(drop)
    }

    async fn report(&self, path: &str, error: &Error) -> Result<(), Failure> {
        let body = json!({ "errorType": error.code().as_str(), "errorMessage": error.message() });
        self.call(Method::POST, &format!("{path}/error"), body.to_string()).await.map(drop)
    }

    async fn call(&self, method: Method, path: &str, body: String) -> Result<Response<Bytes>, Failure> {
        let url = format!("http://{}/2018-06-01/runtime/{path}", self.address);
        let request = Request::builder().method(method).uri(url).body(body)?;
        let (head, body) = self.http.request(request).await?.into_parts();
        // Lambda itself fails an invocation whose response exceeds 6 MB. The instance keeps its caches for the next one.
        if !head.status.is_success() && head.status != StatusCode::PAYLOAD_TOO_LARGE {
            return Err(format!("the runtime API responded to {path} with {}", head.status).into());
        }
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    }
}
