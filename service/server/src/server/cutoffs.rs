//! Counts the connections and calls that the server ended because of their client, by reason.

use crate::telemetry::metrics::definitions::CLIENTS_CUT_OFF;
use crate::telemetry::metrics::{Counter, Report};

/// Why the server ended a connection or a call. docs/overload.md describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    HandshakeTimeout,
    HandshakeLimit,
    ConnectionLimit,
    DescriptorLimit,
    BufferLimit,
    PingTimeout,
    RequestStalled,
    StreamStalled,
    NotReading,
    StreamResets,
    ProtocolError,
}

/// The label of each [`Reason`], in the same order.
const LABELS: [&str; Reason::ProtocolError as usize + 1] = [
    "handshake_timeout",
    "handshake_limit",
    "connection_limit",
    "descriptor_limit",
    "buffer_limit",
    "ping_timeout",
    "request_stalled",
    "stream_stalled",
    "not_reading",
    "stream_resets",
    "protocol_error",
];

/// One counter per reason, shared by the ports of a server.
#[derive(Default)]
pub(crate) struct Cutoffs([Counter; LABELS.len()]);

impl Reason {
    pub(crate) fn label(self) -> &'static str {
        LABELS[self as usize]
    }
}

impl Cutoffs {
    pub(crate) fn count(&self, reason: Reason) {
        self.0[reason as usize].add(1);
    }

    pub(crate) fn record(&self, report: &mut Report) {
        for (label, count) in LABELS.iter().zip(&self.0) {
            report.record(&CLIENTS_CUT_OFF, &[label], count.get());
        }
    }
}
