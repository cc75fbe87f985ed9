//! The arguments of `annals backup`, `restore`, `fork`, `clone`, `follow` and `verify`.

use std::time::Duration;

use clap::{Args, Subcommand};

use crate::point::duration;

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct BackupArguments {
    #[command(subcommand)]
    pub command: Option<BackupCommand>,
    /// The database
    #[arg(required_unless_present = "all")]
    pub database: Option<String>,
    /// Where to: a folder, or a URL such as s3://bucket/backups; it may hold any number of databases
    #[arg(required_unless_present = "all")]
    pub folder: Option<String>,
    /// Copy all databases that there are into this folder
    #[arg(long, value_name = "FOLDER", conflicts_with = "database")]
    pub all: Option<String>,
}

#[derive(Subcommand)]
pub enum BackupCommand {
    /// Show what a backup has: each state of each database that was copied
    List {
        /// The folder or bucket
        folder: String,
    },
    /// Let older states of each database go
    Prune {
        /// The folder or bucket
        folder: String,
        /// How many of the newest stay
        #[arg(long, value_name = "N", value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
        keep: usize,
        /// Only count
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Args)]
pub struct RestoreArguments {
    /// The folder or bucket of the backup
    pub folder: String,
    /// The database, as it is called there, or by the id that 'annals backup list' shows of an earlier one of that name
    pub database: String,
    /// What the restored one is to be called [default: the same]
    #[arg(long = "as", value_name = "NAME")]
    pub name: Option<String>,
    /// As it was behind this transaction [default: the last that was copied]
    #[arg(long, value_name = "T")]
    pub t: Option<u64>,
}

#[derive(Args)]
pub struct ForkArguments {
    /// The database
    pub database: String,
    /// What the new one is to be called
    pub name: String,
}

#[derive(Args)]
pub struct VerifyArguments {
    /// The folder or bucket of the backup
    pub folder: String,
    /// Fetch from the cluster what is missing or damaged
    #[arg(long)]
    pub mend: bool,
    /// Fetch it from this other copy instead
    #[arg(long, value_name = "FOLDER", requires = "mend")]
    pub from: Option<String>,
    /// Read every byte, as is done without it, too
    #[arg(long)]
    pub read_all: bool,
}

#[derive(Args)]
pub struct CloneArguments {
    /// Where from: a store or a backup, by folder or URL, or `cluster`, the one of the profile
    pub from: String,
    /// Where to: a folder, or a URL such as s3://bucket/copy
    pub to: String,
}

#[derive(Subcommand)]
pub enum StoreCommand {
    /// Prepare another store for a cluster that goes on working, and tell how its processes are moved there
    Move {
        /// The store that the configurations name now, or `cluster` where each member keeps its own
        from: String,
        /// Where to: a folder that all processes share, or a URL such as s3://bucket/annals
        to: String,
    },
}

#[derive(Args)]
pub struct FollowArguments {
    /// Where from: a store or a backup, by folder or URL, or `cluster`, the one of the profile
    pub from: String,
    /// Where to: a folder, or a URL such as s3://bucket/copy
    pub to: String,
    /// How often to look for something new
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub every: Duration,
    /// How many of the newest states of each database stay
    #[arg(long, value_name = "N", default_value = "10", value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
    pub keep: usize,
}
