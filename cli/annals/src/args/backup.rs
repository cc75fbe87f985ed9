//! The arguments of `annals backup`, `restore`, `fork`, `clone`, `follow`, `verify`, `publish` and `reindex`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use crate::point::{duration, expiry};

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct BackupArguments {
    #[command(subcommand)]
    pub command: Option<BackupCommand>,
    /// The database to back up
    #[arg(required_unless_present = "all")]
    pub database: Option<String>,
    /// The destination: a directory, or a URL such as s3://bucket/backups; it can hold any number of databases of one cluster
    #[arg(required_unless_present = "all", value_name = "LOCATION")]
    pub location: Option<String>,
    /// Back up all databases and the access rules to this location
    #[arg(long, value_name = "LOCATION", conflicts_with = "database")]
    pub all: Option<String>,
}

#[derive(Subcommand)]
pub enum BackupCommand {
    /// List the restore points of each database in a backup
    List {
        /// The directory or URL of the backup
        #[arg(value_name = "LOCATION")]
        location: String,
    },
    /// Remove older restore points from a backup
    Prune {
        /// The directory or URL of the backup
        #[arg(value_name = "LOCATION")]
        location: String,
        /// How many restore points to keep per database name, including those of deleted databases with that name
        #[arg(long, value_name = "N", value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
        keep: usize,
        /// Report what would be removed, without removing it
        #[arg(long)]
        dry_run: bool,
    },
    /// Allow access rules in a bucket that has a backup of release 0.3.0 or earlier
    ///
    /// Run it only if no reader of the databases can read the bucket.
    MarkPrivate {
        /// The URL of the backup
        #[arg(value_name = "LOCATION")]
        location: String,
    },
}

#[derive(Args)]
pub struct RestoreArguments {
    /// The directory or URL of the backup
    #[arg(value_name = "LOCATION")]
    pub location: String,
    /// The name of the database in the backup, or the id of an earlier database, as shown by 'annals backup list'
    #[arg(required_unless_present = "all")]
    pub database: Option<String>,
    /// Restore every database that was not deleted, and the access rules if the cluster has none; can be repeated
    #[arg(long, conflicts_with_all = ["database", "name", "t"])]
    pub all: bool,
    /// 'none' to apply and check no access rules; with --all also a file from 'annals access export', or 'backup' for its own even if outdated
    #[arg(long, value_name = "RULES")]
    pub access: Option<PathBuf>,
    /// The name of the restored database [default: its name in the backup]
    #[arg(long = "as", value_name = "NAME")]
    pub name: Option<String>,
    /// Restore up to and including this transaction [default: the last one in the backup]
    #[arg(long, value_name = "T")]
    pub t: Option<u64>,
}

#[derive(Args)]
pub struct ForkArguments {
    /// The database to fork
    pub database: String,
    /// The name of the new database
    pub name: String,
}

#[derive(Args)]
pub struct VerifyArguments {
    /// The directory or URL of the backup
    #[arg(value_name = "LOCATION")]
    pub location: String,
    /// Replace missing or corrupt files with copies from the cluster
    #[arg(long)]
    pub repair: bool,
    /// Repair from this other backup instead of the cluster
    #[arg(long, value_name = "LOCATION", requires = "repair")]
    pub from: Option<String>,
}

#[derive(Args)]
pub struct CloneArguments {
    /// The source: a store or backup, the data directory of a stopped member, or 'cluster' for the profile's cluster
    pub from: String,
    /// The destination: a directory, or a URL such as s3://bucket/copy
    pub to: String,
    /// Also save the access rules of the stopped member to this new private file, for 'annals access import'
    #[arg(long, value_name = "FILE")]
    pub save_access: Option<PathBuf>,
    /// The shared store of the stopped member [default: the one that its data directory names]
    #[arg(long, value_name = "LOCATION")]
    pub shared_store: Option<String>,
}

#[derive(Subcommand)]
pub enum StoreCommand {
    /// Copy a running cluster's databases to a new store, and print the steps to switch to it
    Move {
        /// The currently configured store, or 'cluster' if each member has its own
        from: String,
        /// The new store: a directory that all processes share, or a URL such as s3://bucket/annals
        to: String,
    },
}

#[derive(Args)]
pub struct FollowArguments {
    /// The source: the directory or URL of a store or backup, or 'cluster' for the profile's cluster
    pub from: String,
    /// The destination: a directory, or a URL such as s3://bucket/copy
    pub to: String,
    /// How often to check for new transactions
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub every: Duration,
    /// How many restore points to keep per database name
    #[arg(long, value_name = "N", default_value = "10", value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
    pub keep: usize,
}

#[derive(Args)]
pub struct PublishArguments {
    /// The database to publish
    pub database: String,
    /// An empty directory or prefix, such as s3://bucket/shared/shop, or one where this database is already published
    #[arg(value_name = "LOCATION")]
    pub location: String,
    /// Keep the copy up to date until the command is stopped
    #[arg(long)]
    pub follow: bool,
    /// How often --follow checks for new transactions
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration, requires = "follow")]
    pub every: Duration,
    /// The URL at which a web server or CDN serves the location [default: that of the bucket]
    #[arg(long, value_name = "URL")]
    pub url: Option<String>,
    /// Sign the URL for Google Cloud CDN with the key in this file
    #[arg(long, value_name = "FILE", requires_all = ["url", "cdn_key_name"])]
    pub cdn_key_file: Option<PathBuf>,
    /// The name of that key in Cloud CDN
    #[arg(long, value_name = "NAME", requires = "cdn_key_file")]
    pub cdn_key_name: Option<String>,
    /// When the signature of the URL expires: a duration, a date or an RFC 3339 time [default: 30d]
    #[arg(long, value_name = "TIME", value_parser = expiry)]
    pub expires: Option<i64>,
}

#[derive(Args)]
pub struct ReindexArguments {
    /// The database to reindex
    pub database: String,
    /// Add the database with its rebuilt indexes to the backup in this location, as a restore point
    #[arg(long, value_name = "LOCATION")]
    pub to: Option<String>,
}
