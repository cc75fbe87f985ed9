//! Non-blocking output to standard error, standard output and log files.
//!
//! A suspended terminal or an unread pipe blocks its writer, and std's print macros panic if the stream is closed.
//! Neither may affect a server, so lines go through a bounded queue to a dedicated thread. A line is dropped if the
//! queue is full or the write fails, and the number of dropped lines is logged as soon as possible. [`LastLines`]
//! flushes the queues at exit, so that the final error is not lost.
//!
//! `tracing-appender` cannot keep what docs/access.md promises about the audit log: it does not count the lines that a
//! full disk rejects, and it bounds its queue in lines instead of bytes.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, LazyLock, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use super::metrics::Counter;

/// The capacity of the queue.
const MAX_QUEUED_BYTES: usize = 1 << 20;
/// The retry interval for a stream that another process has made non-blocking.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// How long an exiting process waits for its queued output.
const EXIT_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static STDERR: LazyLock<NonBlockingWriter> =
    LazyLock::new(|| NonBlockingWriter::new("standard error", io::stderr()));
static STDOUT: LazyLock<NonBlockingWriter> =
    LazyLock::new(|| NonBlockingWriter::new("standard output", io::stdout()));
/// The writers of files, which are flushed at exit too.
static FILES: Mutex<Vec<Weak<Shared>>> = Mutex::new(Vec::new());

/// A stream and the thread that writes to it. When it is dropped, the thread writes what is queued and ends.
pub struct NonBlockingWriter(Arc<Shared>);

struct Shared {
    name: &'static str,
    queue: Mutex<Queue>,
    filled: Condvar,
    written: Condvar,
    /// All lines that were dropped, because the queue was full or the write failed.
    lost: Counter,
}

#[derive(Default)]
struct Queue {
    text: Vec<u8>,
    /// the thread has taken text that is not all written yet
    writing: bool,
    /// No more text will be queued.
    is_closed: bool,
}

impl NonBlockingWriter {
    /// Standard error, for logs and fatal errors.
    #[must_use]
    pub fn stderr() -> &'static NonBlockingWriter {
        &STDERR
    }

    /// Standard output, for a server's announcements.
    #[must_use]
    pub fn stdout() -> &'static NonBlockingWriter {
        &STDOUT
    }

    /// A writer for a file. `name` describes it in the warning about dropped lines.
    pub(crate) fn for_file(name: &'static str, file: impl Write + Send + 'static) -> NonBlockingWriter {
        let writer = Self::new(name, file);
        let mut files = FILES.lock().unwrap_or_else(PoisonError::into_inner);
        files.retain(|file| file.strong_count() > 0);
        files.push(Arc::downgrade(&writer.0));
        writer
    }

    /// The number of lines that were dropped since startup.
    pub(crate) fn dropped_lines(&self) -> u64 {
        self.0.lost.get()
    }

    fn new(name: &'static str, stream: impl Write + Send + 'static) -> NonBlockingWriter {
        let (queue, lost) = (Mutex::default(), Counter::default());
        let shared = Arc::new(Shared { name, queue, filled: Condvar::new(), written: Condvar::new(), lost });
        let output = NonBlockingWriter(shared.clone());
        let writer = std::thread::Builder::new().name("annals-output".to_owned());
        // If the thread cannot start, output is lost. That must not terminate the caller.
        let _ = writer.spawn(move || shared.run(stream));
        output
    }

    /// Queues complete lines. Never blocks and never fails.
    pub fn send(&self, lines: &[u8]) {
        let mut queue = self.0.queue();
        if queue.text.len() + lines.len() > MAX_QUEUED_BYTES {
            self.0.lost.add(count(lines));
            return;
        }
        queue.text.extend_from_slice(lines);
        self.0.filled.notify_one();
    }

    /// Waits until everything is written, at most `limit`.
    pub fn flush(&self, limit: Duration) {
        self.0.flush(limit);
    }
}

impl Drop for NonBlockingWriter {
    fn drop(&mut self) {
        self.0.queue().is_closed = true;
        self.0.filled.notify_one();
    }
}

/// A guard for `main` that flushes the queued output when dropped, with a timeout.
pub struct LastLines;

impl Drop for LastLines {
    fn drop(&mut self) {
        let files = FILES.lock().unwrap_or_else(PoisonError::into_inner).clone();
        files.iter().filter_map(Weak::upgrade).for_each(|file| file.flush(EXIT_FLUSH_TIMEOUT));
        let used = [&STDERR, &STDOUT].into_iter().filter_map(LazyLock::get);
        used.for_each(|output| output.flush(EXIT_FLUSH_TIMEOUT));
    }
}

/// For log lines, each of which comes as one write.
impl Write for &NonBlockingWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.send(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn flush(&self, limit: Duration) {
        let busy = |queue: &mut Queue| queue.writing || !queue.text.is_empty();
        let _ = self.written.wait_timeout_while(self.queue(), limit, busy);
    }

    fn run(&self, mut stream: impl Write) {
        let mut text = Vec::new();
        let mut reported = 0;
        while self.take(&mut text) {
            let unwritten = write(&mut stream, &text);
            self.lost.add(count(unwritten));
            let lost = self.lost.get();
            if unwritten.is_empty() && lost > reported {
                reported = lost;
                tracing::warn!(
                    lines = lost,
                    "{} was blocked or full; lines have been dropped since startup",
                    self.name
                );
            }
        }
    }

    /// Waits for output and takes all of it. Returns false if the writer is closed and nothing is left.
    fn take(&self, text: &mut Vec<u8>) -> bool {
        text.clear();
        let mut queue = self.queue();
        queue.writing = false;
        self.written.notify_all();
        let idle = |queue: &mut Queue| queue.text.is_empty() && !queue.is_closed;
        let mut queue = self.filled.wait_while(queue, idle).unwrap_or_else(PoisonError::into_inner);
        std::mem::swap(&mut queue.text, text);
        queue.writing = !text.is_empty();
        queue.writing
    }
}

/// Writes as much as possible, without a timeout, and returns the unwritten remainder.
fn write<'a>(stream: &mut impl Write, mut text: &'a [u8]) -> &'a [u8] {
    while !text.is_empty() {
        match stream.write(text) {
            Ok(0) => break,
            Ok(written) => text = &text[written..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => std::thread::sleep(RETRY_INTERVAL),
            Err(_) => break,
        }
    }
    let _ = stream.flush();
    text
}

fn count(lines: &[u8]) -> u64 {
    lines.iter().filter(|byte| **byte == b'\n').count() as u64
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    const FLUSH_TIMEOUT: Duration = Duration::from_secs(20);

    #[test]
    fn a_pipe_that_nobody_reads_holds_nobody_up_and_takes_lines_again_later() {
        let (reader, writer) = io::pipe().unwrap();
        let output = NonBlockingWriter::new("pipe", writer);
        let line = [[b'x'; 99].as_slice(), b"\n"].concat();
        // More than the pipe and the queue hold together.
        (0..MAX_QUEUED_BYTES / 50).for_each(|_| output.send(&line));
        assert!(output.dropped_lines() > 0, "some found no room");
        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        while !output.0.queue().text.is_empty() {
            assert_eq!(lines.next().unwrap().len(), 99);
        }
        output.send(b"the last\n");
        assert!(lines.any(|line| line == "the last"));
    }

    #[test]
    fn a_stream_that_is_gone_or_full_is_no_failure() {
        let (reader, gone) = io::pipe().unwrap();
        drop(reader);
        let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
        for output in [NonBlockingWriter::new("gone", gone), NonBlockingWriter::new("full", full)] {
            for _ in 0..3 {
                output.send(b"a line\n");
                output.flush(FLUSH_TIMEOUT);
                assert!(output.0.queue().text.is_empty());
            }
        }
    }

    #[test]
    fn what_was_said_last_is_written_before_the_end() {
        let (reader, writer) = io::pipe().unwrap();
        let output = NonBlockingWriter::new("pipe", writer);
        output.send(b"why it ended\n");
        output.flush(FLUSH_TIMEOUT);
        let queue = output.0.queue();
        assert!(queue.text.is_empty() && !queue.writing);
        assert_eq!(BufReader::new(reader).lines().next().unwrap().unwrap(), "why it ended");
    }
}
