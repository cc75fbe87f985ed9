//! Every public path and renamed method of earlier releases still resolves. A missing one fails the compilation.

#[allow(unused_imports)]
mod root {
    use annals_transport::{
        Authority, Backlog, Backoff, CancellationToken, Channel, ConnectOptions, Connections, Deadline,
        Handle, Identity, Inlet, Limits, Metrics, Outlet, Principal, Readiness, RemoteAddr, Role, Routes,
        Scope, SegmentSource, Server, Settings, State, Tasks, TlsFiles, TlsIdentity, Transactions, connect,
        machine_name, timed,
    };
}

#[allow(unused_imports)]
mod modules {
    use annals_transport::access::{
        Access, HEALTH_PATHS, METRICS_PATH, between_nodes, is_within_databases, required,
    };
    use annals_transport::authority::{
        AUTHORITY_LIFE, Authority, CERTIFICATE_LIFE, RENEW_BEFORE, machine_name,
    };
    use annals_transport::certificate::Facts;
    use annals_transport::connect::{ConnectOptions, connect};
    use annals_transport::health::{Readiness, State};
    use annals_transport::identity::{Identity, Principal, Role, Subject};
    use annals_transport::inlet::{Backlog, Inlet};
    use annals_transport::metrics::definitions::{GROUPS, Group, Kind as _, Metric, READY, all};
    use annals_transport::metrics::{
        Counter, DATABASES, Durations, Metrics, Report, tell_disk, tell_storage, tell_upkeep,
    };
    use annals_transport::outlet::{LastLines, Outlet};
    use annals_transport::process::{Signals, Stop, ended, run};
    use annals_transport::runtime::{give_way, need_threads, start};
    use annals_transport::segments::{LEADS, Name, SegmentSource};
    use annals_transport::server::{Handle, Server};
    use annals_transport::settings::manual::{Key as _, Kind as _, keys, nearest, sample, variable};
    use annals_transport::settings::{Key, Kind, Origin, Settings, unknown};
    use annals_transport::tasks::{Tasks, Vital};
    use annals_transport::telemetry::{LogFormat, init};
    use annals_transport::tls::{TlsFiles, TlsIdentity};
    use annals_transport::transactions::{Outcomes, Transactions, outcomes};
}

use annals_transport::metrics::{Report, definitions};
use annals_transport::{Metrics, Readiness, Settings};

#[test]
fn renamed_methods_keep_their_old_names() {
    let _ = (Readiness::lacks, Readiness::remarks, Readiness::doomed);
    let _ = (Settings::doubts, Settings::said, Settings::place_beside_file, Report::tell_durations);
    let metrics = Metrics::default();
    metrics.add(|report| report.tell(&definitions::READY, &[], 1));
    assert!(metrics.text().ends_with("annals_ready 1\n"));
}
