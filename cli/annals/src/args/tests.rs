//! Checks the layout of the help of every command.

use clap::CommandFactory;

use super::{Arguments, help};

const WIDTH: usize = 80;

/// The root command and all its subcommands, as they are on a terminal of [`WIDTH`] columns.
fn commands() -> Vec<clap::Command> {
    let root = Arguments::command().term_width(WIDTH).disable_help_subcommand(true);
    let mut root = help::with_groups(root, clap::Command::new("annals").term_width(WIDTH));
    root.build();
    let (mut pending, mut all) = (vec![root], Vec::new());
    while let Some(command) = pending.pop() {
        pending.extend(command.get_subcommands().cloned());
        all.push(command);
    }
    all
}

#[test]
fn every_command_has_a_short_summary() {
    for command in commands() {
        let summary = command.get_about().map(ToString::to_string).unwrap_or_default();
        assert!((1..=90).contains(&summary.chars().count()), "{}: {summary:?}", command.get_name());
    }
}

#[test]
fn help_wraps_without_splitting_examples() {
    let mut examples = 0;
    for mut command in commands() {
        let help = command.render_long_help().to_string();
        // clap does not wrap usage lines.
        for line in help.lines().filter(|line| !line.contains("[OPTIONS]")) {
            assert!(line.chars().count() <= WIDTH, "{}: {line}", command.get_name());
            if line.contains("Example:") {
                assert!(line.ends_with('\''), "{}: {line}", command.get_name());
                examples += 1;
            }
        }
    }
    assert!(examples > 0);
}

#[test]
fn help_lists_every_command_once_in_its_group() {
    let mut root = help::grouped();
    let text = root.render_help().to_string();
    let commands = text.split_once("Options:").unwrap().0;
    let listed = commands.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let mut listed: Vec<&str> = listed.filter(|name| !name.is_empty()).collect();
    let grouped: Vec<&str> = help::GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
    assert_eq!(listed, grouped);

    let mut defined: Vec<&str> = root.get_subcommands().map(clap::Command::get_name).collect();
    defined.sort_unstable();
    listed.sort_unstable();
    assert_eq!(listed, defined);
}
