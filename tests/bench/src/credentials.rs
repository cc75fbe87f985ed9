//! The `credentials` suite: the latency of a point query with a certificate, an access key and a JWT.
//!
//! One client alternates between three connections to the same peer server. The JWT has about a kilobyte of claims.

use annals_client::Bearer;
use annals_wire::v1;
use annals_wire::v1::access_change::Change;
use anyhow::Result;

use crate::issuer::Issuer;
use crate::point_queries::{self, Target, runtime};
use crate::report::Report;

const SUITE: &str = "credentials";

/// Reports each credential's latency, and its difference from that of a certificate.
pub fn credentials(report: &mut Report) -> Result<()> {
    runtime()?.block_on(measure(report))
}

async fn measure(report: &mut Report) -> Result<()> {
    let issuer = Issuer::new()?;
    let target = Target::start(None, &issuer.settings.each_ref().map(String::as_str)).await?;
    let client = target.node.client()?;
    let reader =
        v1::Grant { role: v1::AccessRole::Reader.into(), databases: vec!["*".into()], ..Default::default() };
    let users = v1::Grant { name: "users".into(), principal: "jwt:*".into(), ..reader.clone() };
    client.update_access(vec![Change::CreateGrant(users)]).await?;
    let key = Bearer::new(&client.create_access_key("shop", reader).await?)?;
    let groups: Vec<String> = (0..40).map(|n| format!("department-{n}")).collect();
    let token = issuer.token("ann", &groups)?;
    let mut rounds = Vec::new();
    for _ in 0..point_queries::ROUNDS {
        let connections =
            vec![target.connect("shop")?, target.connect_with(&key)?, target.connect_with(&token)?];
        rounds.push(point_queries::round(connections).await?);
    }
    point_queries::compare(report, SUITE, "point", &["certificate", "key", "jwt"], &rounds, |_| 0);
    Ok(())
}
