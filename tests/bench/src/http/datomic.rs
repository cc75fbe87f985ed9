//! Sends the requests of Datomic's client for a query: signed transit in MessagePack, with one request per chunk.

use std::fmt::Write;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use annals_edn::{Edn, read_one};
use annals_formats::instant_text;
use annals_formats::transit::{self, Encoding};
use anyhow::{Context, Result};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Request, Version};

use super::connection::{HttpConnection, LOOPBACK};
use super::{KEY, SECRET};
use crate::calls::DATABASE;
use crate::point_queries::Target;

const MEDIA_TYPE: &str = "application/transit+msgpack";
const SIGNED_HEADERS: &str = "content-type;host;x-amz-content-sha256;x-amz-date;x-amz-target";

/// A connection, and the database value at the time it was opened.
pub struct DatomicClient {
    connection: HttpConnection,
    database: Vec<(Edn, Edn)>,
}

/// What the client received for a query.
pub struct Received {
    pub rows: usize,
    /// The time until the first chunk was decoded.
    pub first_chunk: Duration,
}

impl DatomicClient {
    /// Resolves the database and its basis.
    pub async fn connect(target: &Target) -> Result<DatomicClient> {
        let connection = HttpConnection::open(&target.node, Version::HTTP_11).await?;
        let mut client =
            DatomicClient { connection, database: vec![entry("db-name", Edn::string(DATABASE))] };
        let resolved = client.call("datomic.catalog/resolve-db", Vec::new()).await?;
        client.database.extend(copied(&resolved, &["database-id"])?);
        let status = client.call("status", Vec::new()).await?;
        client.database.extend(copied(&status, &["t", "next-t"])?);
        Ok(client)
    }

    /// Reads all chunks of the first `limit` rows.
    pub async fn query(&mut self, query: &str, mut args: Vec<Edn>, limit: usize) -> Result<Received> {
        let started = Instant::now();
        args.insert(0, Edn::map(self.database.clone()));
        let request = vec![
            entry("query", read_one(query)?),
            entry("args", Edn::vector(args)),
            entry("limit", Edn::long(limit as i64)),
        ];
        let mut chunk = self.call("q", request).await?;
        let mut received = Received { rows: 0, first_chunk: started.elapsed() };
        loop {
            received.rows += chunk.get("data").and_then(Edn::as_seq).context("a chunk has no data")?.len();
            let Some(offset) = chunk.get("next-offset") else { return Ok(received) };
            let mut request = copied(&chunk, &["next-token", "chunk"])?;
            request.push(entry("offset", offset.clone()));
            chunk = self.call("next", request).await?;
        }
    }

    async fn call(&mut self, operation: &str, mut request: Vec<(Edn, Edn)>) -> Result<Edn> {
        request.push(entry("op", Edn::keyword(operation)));
        request.extend(self.database.iter().cloned());
        let request = signed(transit::to_bytes(&Edn::map(request), Encoding::MessagePack))?;
        Ok(transit::read(&self.connection.fetch(request).await?, Encoding::MessagePack)?)
    }
}

fn entry(key: &str, value: Edn) -> (Edn, Edn) {
    (Edn::keyword(key), value)
}

fn copied(response: &Edn, keys: &[&str]) -> Result<Vec<(Edn, Edn)>> {
    let copy = |key: &&str| {
        let value = response.get(key).with_context(|| format!("no :{key} in {response}"))?;
        Ok(entry(key, value.clone()))
    };
    keys.iter().map(copy).collect()
}

/// AWS Signature Version 4, as Datomic's client computes it.
fn signed(body: Vec<u8>) -> Result<Request<Vec<u8>>> {
    let now = instant_text(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as i64);
    let time = format!("{}Z", now[..19].replace(['-', ':'], ""));
    let (scope, hash) = (format!("{}/none/peer-server/aws4_request", &time[..8]), sha256(&body));
    let headers = format!(
        "content-type:{MEDIA_TYPE}\nhost:{LOOPBACK}\nx-amz-content-sha256:{hash}\nx-amz-date:{time}\n"
    );
    let canonical = sha256(format!("POST\n/\n\n{headers}\n{SIGNED_HEADERS}\n{hash}").as_bytes());
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{canonical}");
    let sign = |key: Vec<u8>, part: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
    };
    let signature =
        hex(&scope.split('/').chain([text.as_str()]).fold(format!("AWS4{SECRET}").into_bytes(), sign));
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={SIGNED_HEADERS}, Signature={signature}"
    );
    let request = Request::post("/").header(CONTENT_TYPE, MEDIA_TYPE).header(AUTHORIZATION, authorization);
    Ok(request.header("x-amz-content-sha256", hash).header("x-amz-date", time).body(body)?)
}

fn sha256(data: &[u8]) -> String {
    hex(digest(&SHA256, data).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
