//! Child processes that are killed on drop, with their output, signals and resource usage.
//!
//! It depends only on std and rustix, because tests/bench includes this file. A dependency on this crate would enable
//! tokio's `test-util` in the benchmarks.

use std::io::{self, BufRead, BufReader, Read};
use std::net::TcpListener;
use std::process::{Child, Command};
use std::sync::Mutex;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process, test_kill_process};

/// The timeout for anything that must happen. It is long enough for an overloaded host.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// A child process, which is killed on drop.
pub struct Process {
    child: Child,
    /// Its standard output, if that is a pipe.
    pub output: Lines,
    /// Its standard error, if that is a pipe.
    pub errors: Lines,
}

/// The lines of a pipe. A thread reads it to the end, so that the writer never blocks.
pub struct Lines(Mutex<Receiver<String>>);

impl Process {
    /// Starts `command`.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn spawn(command: &mut Command) -> io::Result<Process> {
        command.spawn().map(Process::of)
    }

    /// Takes over a child, with the pipes that it still has.
    pub fn of(mut child: Child) -> Process {
        Process { output: Lines::of(child.stdout.take()), errors: Lines::of(child.stderr.take()), child }
    }

    /// Waits until a server reports on its standard output that it is ready.
    ///
    /// # Errors
    /// If it exits first or times out, with its standard error.
    pub fn ready(self) -> io::Result<Process> {
        let Err(error) = self.output.until("ready") else { return Ok(self) };
        Err(io::Error::new(error.kind(), format!("{error}\n{}", self.errors.pending())))
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGKILL to a running process, and waits until it has exited.
    pub fn kill(mut self) {
        self.child.kill().and_then(|()| self.child.wait()).expect("it is a child of this process");
    }

    /// Sends SIGTERM, and returns the exit code.
    pub fn terminate(self) -> Option<i32> {
        signal(Signal::TERM, self.pid());
        self.wait()
    }

    /// Waits until it has exited, and returns the exit code.
    pub fn wait(mut self) -> Option<i32> {
        self.child.wait().expect("it is a child of this process").code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Lines {
    fn of(pipe: Option<impl Read + Send + 'static>) -> Lines {
        let (sender, lines) = mpsc::channel();
        if let Some(pipe) = pipe {
            let send = move |line| drop(sender.send(line));
            std::thread::spawn(move || BufReader::new(pipe).lines().map_while(Result::ok).for_each(send));
        }
        Lines(Mutex::new(lines))
    }

    /// The next line.
    ///
    /// # Errors
    /// `UnexpectedEof` at the end of the pipe, or `TimedOut`.
    pub fn line(&self) -> io::Result<String> {
        self.receive(PATIENCE)
    }

    /// The lines up to and including the next one that contains `text`.
    ///
    /// # Errors
    /// As [`Lines::line`], with the lines that were read.
    pub fn until(&self, text: &str) -> io::Result<String> {
        let (mut read, started) = (String::new(), Instant::now());
        while !read.contains(text) {
            let line = self.receive(PATIENCE.saturating_sub(started.elapsed()));
            let explain =
                |error: io::Error| io::Error::new(error.kind(), format!("{error} before {text:?}:\n{read}"));
            read += &(line.map_err(explain)? + "\n");
        }
        Ok(read)
    }

    /// The lines that have arrived and have not been read.
    pub fn pending(&self) -> String {
        std::iter::from_fn(|| self.receive(Duration::ZERO).ok()).map(|line| line + "\n").collect()
    }

    fn receive(&self, timeout: Duration) -> io::Result<String> {
        self.0.lock().expect("no holder panics").recv_timeout(timeout).map_err(|error| match error {
            RecvTimeoutError::Timeout => io::ErrorKind::TimedOut.into(),
            RecvTimeoutError::Disconnected => io::ErrorKind::UnexpectedEof.into(),
        })
    }
}

/// Sends a signal to a process, which must exist.
#[track_caller]
pub fn signal(signal: Signal, pid: u32) {
    kill_process(pid_of(pid), signal).expect("the process exists");
}

/// Whether a process exists, also as a zombie.
pub fn is_running(pid: u32) -> bool {
    test_kill_process(pid_of(pid)).is_ok()
}

fn pid_of(pid: u32) -> Pid {
    Pid::from_raw(pid.cast_signed()).expect("a process id is not 0")
}

/// Different loopback addresses on which nothing listens now.
pub fn free_addresses<const N: usize>() -> [String; N] {
    let listeners = [(); N].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    listeners.map(|listener| listener.local_addr().expect("it is bound").to_string())
}

/// A size in `/proc/PID/status`, in MiB: `VmRSS` is the resident size, and `VmHWM` its peak.
///
/// # Errors
/// If the process has exited, or there is no `/proc`.
pub fn memory_mib(pid: u32, field: &str) -> io::Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let size =
        status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')?.strip_suffix(" kB"));
    let kib = size.and_then(|kib| kib.trim().parse::<f64>().ok());
    kib.map(|kib| kib / 1024.0).ok_or_else(|| io::Error::other(format!("process {pid} has no {field}")))
}

/// The user and system time of a process.
///
/// # Errors
/// If the process has exited, or there is no `/proc`.
pub fn cpu_seconds(pid: u32) -> io::Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // They are the 12th and 13th field after the name, which is in parentheses and may contain spaces.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
    let ticks = fields.map(str::parse::<f64>).sum::<Result<f64, _>>().map_err(io::Error::other)?;
    Ok(ticks / rustix::param::clock_ticks_per_second() as f64)
}
