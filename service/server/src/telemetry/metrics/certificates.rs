//! The metrics of a server's certificates.

use annals_transport::tls::{TlsIdentity, WebTls};

use super::Report;
use super::definitions::{CERTIFICATE_END, RELOADS_FAILED};

/// Records those of `own`, and of the `web` listener.
pub(crate) fn record(report: &mut Report, own: &TlsIdentity, web: Option<&WebTls>) {
    let (own_end_s, ca_end_s) = own.expiry_times();
    if let Some(end_s) = own_end_s {
        report.record(&CERTIFICATE_END, &["own"], end_s);
    }
    report.record(&CERTIFICATE_END, &["ca"], ca_end_s);
    if let Some(web) = web {
        report.record(&CERTIFICATE_END, &["web"], web.facts().not_after_s);
    }
    report.record(&RELOADS_FAILED, &[], own.failed_reloads() + web.map_or(0, WebTls::failed_reloads));
}
