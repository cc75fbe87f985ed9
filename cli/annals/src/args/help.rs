//! The list of commands in `annals --help`, in groups. clap itself has only one heading for subcommands.

use clap::{Command, CommandFactory};

use super::Arguments;

/// The heading and the commands of each group, with the everyday ones first.
pub(super) const GROUPS: [(&str, &str); 8] = [
    ("Everyday commands", "dev repl query transact db schema import export"),
    ("Reading data", "pull entity explain tx datoms index-range index-pull"),
    ("History", "log diff revert"),
    ("Servers", "transactor peer-server server config cert doctor"),
    ("Administration", "status top cancel access cluster log-level"),
    ("Backups and copies", "backup restore fork clone follow publish"),
    ("Storage", "verify gc reindex store"),
    ("Help", "completions man help"),
];

/// The root command, with grouped help.
pub fn grouped() -> Command {
    with_groups(Arguments::command(), Command::new("annals").max_term_width(100))
}

/// `layout` has the settings with which each group is rendered.
pub(super) fn with_groups(root: Command, layout: Command) -> Command {
    let mut built = root.clone();
    built.build();
    let style = *root.get_styles().get_header();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
    for (heading, names) in GROUPS {
        // A build without the feature `dev` has only some of the commands.
        let commands = names.split(' ').filter_map(|name| built.find_subcommand(name).cloned());
        let ordered = commands.enumerate().map(|(at, command)| command.display_order(at));
        let group = layout.clone().disable_help_subcommand(true).subcommands(ordered);
        if group.has_subcommands() {
            let list = group.help_template("{subcommands}").render_help();
            template += &format!("{style}{heading}:{style:#}\n{}\n", list.ansi());
        }
    }
    root.help_template(format!("{template}{style}Options:{style:#}\n{{options}}"))
}
