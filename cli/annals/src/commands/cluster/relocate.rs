//! `annals cluster relocate`: makes a stopped member adopt the addresses in its configuration.

use std::process::ExitCode;

use annals_edn::{Code, Error};
use annals_transactor::config::Config;
use annals_transactor::{MovedMember, pending_moves, relocate};
use annals_transport::settings::Kind;
use annals_transport::{Settings, machine_name};

use crate::args::ProcessSettings;
use crate::commands::Outcome;
use crate::output::line;

pub fn run(arguments: &ProcessSettings, is_confirmed: bool) -> Outcome {
    let settings = Settings::of_process(Kind::Transactor, arguments.config.as_deref(), &arguments.set)?;
    let config = Config::of(&settings)?.of_host(&machine_name().unwrap_or_default())?;
    let moved = if is_confirmed { relocate(&config)? } else { pending_moves(&config)? };
    for MovedMember { number, recorded, configured } in &moved {
        line(format_args!("node {number}: {recorded} -> {configured}"))?;
    }
    let node = config.node_id;
    if moved.is_empty() {
        line(format_args!("node {node} already uses these addresses"))?;
    } else if is_confirmed {
        line(format_args!("relocated node {node}; relocate the other members too, and then start them"))?;
    } else {
        let hint = "add --yes to relocate this member; it then rejects the members that are not relocated";
        return Err(Error::new(Code::InvalidArgument, "nothing was changed").hint(hint).into());
    }
    Ok(ExitCode::SUCCESS)
}
