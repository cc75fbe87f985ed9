//! The arguments of `annals cluster`.

use std::time::Duration;

use clap::{Args, Subcommand};

use super::StatusFormat;
use crate::point::duration;

#[derive(Subcommand)]
pub enum ClusterCommand {
    /// Show the role, voting status and replication lag of each member
    Status {
        /// The output format
        #[arg(long, value_enum, default_value = "text")]
        format: StatusFormat,
    },
    /// Add a new member as a learner
    ///
    /// Start its process with an empty data directory. It does not vote until it is promoted.
    Add {
        /// The node id, as in the member's configuration and certificate
        node: u64,
        /// The address that other members use to connect to it
        #[arg(value_name = "HOST:PORT")]
        address: String,
    },
    /// Promote a learner to a voter once it has caught up
    Promote {
        /// The node id of the member
        node: u64,
        #[command(flatten)]
        wait: WaitArguments,
    },
    /// Remove a member from the cluster
    ///
    /// Stop its process afterwards.
    Remove {
        /// The node id of the member
        node: u64,
    },
    /// Remove all members with a node id above the given one
    ///
    /// Members are removed in descending order of id. Stop their processes afterwards. If there are no such members,
    /// the command does nothing.
    Shrink {
        /// The highest node id to keep
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        last: u64,
    },
    /// Resynchronize a member that has lost its data
    ///
    /// First restart its process with the same configuration and an empty data directory.
    Replace {
        /// The node id of the member
        node: u64,
        /// The member's new address [default: its previous address]
        #[arg(value_name = "HOST:PORT")]
        address: Option<String>,
        #[command(flatten)]
        wait: WaitArguments,
    },
    /// Enable the features of this release after a rolling upgrade
    ///
    /// Every transactor and connected peer server must run the new release. Afterwards, older processes are rejected
    /// and a rollback is not possible.
    Finalize,
    /// Make a stopped member adopt the addresses in its configuration
    ///
    /// Run it on every member after the cluster has moved, with the same list of members. A relocated member
    /// communicates only with members that were relocated to that list. It is safe to repeat.
    #[cfg(feature = "dev")]
    Relocate {
        #[command(flatten)]
        settings: super::ProcessSettings,
        /// Change the data directory; without this option, only show which addresses would change
        #[arg(long)]
        yes: bool,
    },
    /// Transfer leadership to another member
    Transfer {
        /// The node id of the member
        node: u64,
    },
}

#[derive(Args)]
pub struct WaitArguments {
    /// How long to wait, such as 30s or 10m; the member continues to catch up after a timeout
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "10m")]
    pub timeout: Duration,
}
