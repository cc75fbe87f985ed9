//! A minimal HTTP server on loopback, for tests of buckets and web servers.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// A request as the server received it.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) query: String,
    /// The header lines, in lower case.
    pub(crate) headers: String,
    pub(crate) body: Vec<u8>,
}

/// What the server does with a request.
pub(crate) enum Reply {
    Status(u16, Vec<u8>),
    /// Status 200 without `Content-Length`.
    Chunked(Vec<u8>),
    /// Status 200, with this pause before each byte of the body.
    Slow(Vec<u8>, Duration),
    /// No response, until the client closes the connection.
    Silence,
}

/// Serves until it is dropped.
pub(crate) struct MockServer {
    address: SocketAddr,
    received: Arc<Mutex<Vec<Received>>>,
    stopped: Arc<AtomicBool>,
}

impl MockServer {
    pub(crate) fn start(reply: impl Fn(&Received) -> Reply + Send + Sync + 'static) -> MockServer {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        let server = MockServer { address, received: Arc::default(), stopped: Arc::default() };
        let (received, stopped) = (server.received.clone(), server.stopped.clone());
        let reply = Arc::new(move |request: Received| {
            received.lock().expect("no test panics with it").push(request.clone());
            reply(&request)
        });
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !stopped.load(Ordering::Relaxed)) {
                let reply = reply.clone();
                thread::spawn(move || serve(&stream, &*reply));
            }
        });
        server
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The requests since the last call.
    pub(crate) fn take_requests(&self) -> Vec<Received> {
        std::mem::take(&mut self.received.lock().expect("no test panics with it"))
    }
}

impl Drop for MockServer {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
        drop(TcpStream::connect(self.address));
    }
}

fn serve(mut stream: &TcpStream, reply: &dyn Fn(Received) -> Reply) -> io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut head)? > 2 {}
    let Some((method, rest)) = head.split_once(' ') else { return Ok(()) };
    let (target, headers) = rest.split_once(' ').unwrap_or_default();
    let ((path, query), headers) = (target.split_once('?').unwrap_or((target, "")), headers.to_lowercase());
    let length = headers.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body)?;
    let common = "connection: close\r\netag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n";
    match reply(Received { method: method.into(), path: path.into(), query: query.into(), headers, body }) {
        Reply::Status(status, body) => {
            let range = if status == 206 { "content-range: bytes 0-0/100\r\n" } else { "" };
            let head =
                format!("HTTP/1.1 {status} X\r\n{common}{range}content-length: {}\r\n\r\n", body.len());
            stream.write_all(&[head.as_bytes(), if method == "HEAD" { &[] } else { &body }].concat())
        }
        Reply::Chunked(body) => {
            let mut response =
                format!("HTTP/1.1 200 X\r\n{common}transfer-encoding: chunked\r\n\r\n").into_bytes();
            for chunk in body.chunks(1_000).chain([&[][..]]) {
                response.extend([format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
            }
            stream.write_all(&response)
        }
        Reply::Slow(body, pause) => {
            stream.set_nodelay(true)?;
            write!(stream, "HTTP/1.1 200 X\r\n{common}content-length: {}\r\n\r\n", body.len())?;
            body.chunks(1).try_for_each(|byte| {
                thread::sleep(pause);
                stream.write_all(byte)
            })
        }
        Reply::Silence => reader.read_to_end(&mut Vec::new()).map(drop),
    }
}
