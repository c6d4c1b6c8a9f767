//! What clap's derive cannot express: command groups in the help, and `list` as the default verb.
//!
//! A command is `meshctl NOUN VERB [ID]`, and countable nouns are plural. `get` prints a stored
//! definition and `show` live state. `put` creates or replaces, and `set` changes the named fields.
//! `create` and `revoke` are for things whose secret is printed once. Released spellings stay as
//! hidden aliases.

use std::ffi::OsString;

use clap::{Command, CommandFactory, FromArgMatches};

use crate::cli::Cli;

/// The headings of the top-level help, each with its commands.
const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Setup",
        &[
            "up",
            "down",
            "connect",
            "hosts",
            "join",
            "desk",
            "init",
            "setup",
            "proxy",
            "apply",
            "diff",
            "export",
            "backup",
            "restore",
            "upgrade",
            "docs",
            "completions",
        ],
    ),
    (
        "Monitoring",
        &[
            "console",
            "serve",
            "status",
            "health",
            "doctor",
            "notifications",
            "top",
            "calls",
            "paths",
        ],
    ),
    ("Cluster", &["pops", "sites", "control", "takeovers", "drills", "capacity", "dns"]),
    ("Routing", &["trunks", "phones", "routes", "prices"]),
    ("Number", &["numbers", "tenants", "porting", "compliance"]),
    ("Application", &["apps", "menus", "recordings", "domains", "tickets"]),
    (
        "Security",
        &["caps", "destinations", "callers", "bans", "roles", "tokens", "pki", "audit", "erase"],
    ),
];

/// Returns [`GROUPS`], with the generated nouns among the application commands.
fn groups() -> [(&'static str, Vec<&'static str>); 7] {
    GROUPS.map(|(heading, names)| {
        let generated = crate::objects::nouns().filter(|_| heading == "Application");
        (heading, names.iter().copied().chain(generated.map(|noun| noun.name)).collect())
    })
}

pub(crate) fn parse(args: Vec<OsString>) -> Result<Cli, clap::Error> {
    Cli::from_arg_matches(&matches(args)?)
}

pub(crate) fn matches(mut args: Vec<OsString>) -> Result<clap::ArgMatches, clap::Error> {
    let root = with_grouped_help(Cli::command());
    if let Some(position) = missing_list_position(&root, &args) {
        args.insert(position, "list".into());
    }
    root.try_get_matches_from(args)
}

/// Replaces clap's flat list of commands with [`GROUPS`].
fn with_grouped_help(root: Command) -> Command {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
    for (heading, names) in groups() {
        template += &format!("{header}{heading} commands:{header:#}\n");
        for name in names {
            let about = root.find_subcommand(name).and_then(Command::get_about);
            let about = about.map(ToString::to_string).unwrap_or_default();
            template += &format!("  {literal}{name:13}{literal:#}  {about}\n");
        }
        template.push('\n');
    }
    root.help_template(template + "{all-args}{after-help}")
        .override_usage("meshctl [OPTIONS] <COMMAND>")
        .mut_subcommands(|command| command.hide(true))
}

/// Returns where to insert `list` if the arguments name a noun that has this verb, but no verb.
fn missing_list_position(root: &Command, args: &[OsString]) -> Option<usize> {
    let mut noun = root;
    let mut position = 1;
    while let Some(word) = args.get(position) {
        let word = word.to_str()?;
        if let Some(command) = noun.find_subcommand(word) {
            noun = command;
            position += 1;
        } else if let Some(words) = global_flag_words(root, word) {
            position += words;
        } else if word.starts_with("--") && word != "--help" {
            break;
        } else {
            return None;
        }
    }
    (position <= args.len() && noun.find_subcommand("list").is_some()).then_some(position)
}

/// Returns how many words a global flag occupies. Each of them takes a value.
fn global_flag_words(root: &Command, word: &str) -> Option<usize> {
    root.get_arguments().find_map(|flag| {
        let long = flag.get_long().and_then(|long| word.strip_prefix("--")?.strip_prefix(long));
        let short = flag.get_short().and_then(|short| word.strip_prefix('-')?.strip_prefix(short));
        let rest = long.filter(|rest| rest.is_empty() || rest.starts_with('=')).or(short)?;
        Some(if rest.is_empty() { 2 } else { 1 })
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::PathBuf;

    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        format!("meshctl {line}").split(' ').map(Into::into).collect()
    }

    /// Returns the full names of the visible commands below `parent`, with their definitions.
    fn visible<'a>(parent: &'a Command, prefix: &str) -> Vec<(String, &'a Command)> {
        let mut all = Vec::new();
        for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
            let name = format!("{prefix}{}", command.get_name());
            all.extend(visible(command, &format!("{name} ")));
            all.push((name, command));
        }
        all
    }

    #[test]
    fn the_arguments_fit_together() {
        with_grouped_help(Cli::command()).debug_assert();
    }

    #[test]
    fn connection_flags_work_before_and_after_the_subcommand() {
        for line in ["--endpoint a:1,b:2 --ca x status", "status --endpoint a:1,b:2 --ca x"] {
            let cli = parse(words(line)).unwrap();
            assert_eq!(cli.connection.endpoint, ["a:1", "b:2"]);
            assert_eq!(cli.connection.ca, Some(PathBuf::from("x")));
        }
    }

    #[test]
    fn every_command_follows_the_grammar() {
        let synonyms = "add new make insert update edit change modify patch remove rm del destroy \
                        ls search describe view inspect info fetch print status key";
        let standard_terms = [
            "status",
            "desk status",
            "control members add",
            "control members remove",
            "hosts add",
            "hosts remove",
        ];
        let uncountable = [
            "control",
            "desk",
            "porting",
            "compliance",
            "audit",
            "dns",
            "pki",
            "capacity",
            "drills preview",
        ];
        let root = Cli::command();
        for (name, command) in visible(&root, "") {
            let is_synonym = synonyms.split(' ').any(|verb| verb == command.get_name());
            assert!(!is_synonym || standard_terms.contains(&&*name), "{name}: use a standard verb");
            let is_singular = command.has_subcommands() && !name.ends_with('s');
            assert!(!is_singular || uncountable.contains(&&*name), "{name}: use the plural");
            let has = |verb| command.find_subcommand(verb).is_some();
            assert!(!has("put") || (has("list") && has("delete")), "{name}: add list and delete");
            assert_eq!(command.get_visible_aliases().count(), 0, "{name}");
        }
    }

    #[test]
    fn every_top_level_command_is_in_one_group() {
        let root = Cli::command();
        let names = visible(&root, "").into_iter().map(|(name, _)| name);
        let names: BTreeSet<_> = names.filter(|name| !name.contains(' ')).collect();
        let mut grouped = groups().map(|(_, names)| names).concat();
        grouped.sort_unstable();
        assert_eq!(grouped, Vec::from_iter(names));
    }

    #[test]
    fn a_noun_without_a_verb_lists() {
        let root = Cli::command();
        for (line, position) in [
            ("pops", Some(2)),
            ("--output json pops --local", Some(4)),
            ("pops -o json --ca=x", Some(5)),
            ("control members", Some(3)),
            ("pops --output json drain fra1", None),
            ("pops --help", None),
            ("pops --ca", None),
            ("pops lsit", None),
            ("trunks get", None),
            ("pki", None),
        ] {
            assert_eq!(missing_list_position(&root, &words(line)), position, "{line}");
        }
    }

    #[test]
    fn released_and_new_spellings_parse() {
        for (old, new, rest) in [
            ("pop remove", "pops delete", " fra1"),
            ("pops --local", "pops list --local", ""),
            ("call find", "calls find", " --failed"),
            ("path list", "paths", ""),
            ("token list", "tokens", ""),
            ("takeover abort", "takeovers abort", " --all"),
            ("drill preview", "drills preview", " pop-loss fra1"),
            ("apps token list", "apps tokens list", " a"),
            ("trace --trunk", "trunks trace", " a --whole"),
            ("phones add", "phones create", " a --pop fra1"),
            ("numbers update", "numbers set", " +4930123456 --tenant a --to b"),
            ("control members update", "control members set", " 1 --address a:1 --region eu"),
            (
                "recording get",
                "recordings download",
                " RE00000000000000000000000000000001 --private-key k",
            ),
            ("dns key", "dns keygen", " --zone a.example --out k"),
            ("control backup-key", "control keygen", " k"),
            ("control status", "status", ""),
        ] {
            for line in [format!("{old}{rest}"), format!("{new}{rest}")] {
                assert_eq!(
                    parse(words(&line)).err().map(|error| error.to_string()),
                    None,
                    "{line}"
                );
            }
        }
    }
}
