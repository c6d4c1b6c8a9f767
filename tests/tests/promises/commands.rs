//! Verbs and flags of the programs, as clap prints and takes them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Output};

use crate::{cell, hold, hold_page, hold_since, read};

pub(crate) const PROGRAMS: [&str; 4] = ["meshctl", "control-plane", "pop-node", "chaos"];

/// A flag that so many verbs have in the same words is explained once on the page.
const SHARED_BY: usize = 4;
/// A program with more verbs has a section for each first word, so that a search or a link can lead there.
const ROWS_MAX: usize = 30;
const TABLE_HEAD: &str = "| Command | Purpose | Arguments and flags |\n|---|---|---|\n";

/// clap reads the words before `-h` and refuses what it does not know; nothing is carried out.
pub(crate) fn ask_about<'a>(mut words: impl Iterator<Item = &'a str>) -> Output {
    let program = chaos::lab::bin_dir().unwrap().join(words.next().unwrap());
    let output = Command::new(&program).args(words).arg("-h").env_clear().output();
    output.unwrap_or_else(|why| panic!("{}: {why}; run `cargo build`", program.display()))
}

/// Several releases ask about the same verb, and each question costs a process.
fn ask_for_help(line: &str) -> Output {
    thread_local!(static ANSWERS: RefCell<BTreeMap<String, Output>> = RefCell::default());
    ANSWERS.with_borrow_mut(|answers| {
        answers.entry(line.to_owned()).or_insert_with(|| ask_about(line.split(' '))).clone()
    })
}

/// How something is written (`--port <PORT>`), and what it means.
type Entry = (String, String);

struct Verb {
    /// With the program and the verbs above it.
    name: String,
    about: String,
    verbs: Vec<Entry>,
    /// Those without a flag, too.
    flags: Vec<Entry>,
}

impl Verb {
    fn of(name: &str) -> Option<Self> {
        let output = Some(ask_for_help(name)).filter(|output| output.status.success())?;
        // Beside long flags, meanings stand on lines of their own.
        let help = String::from_utf8_lossy(&output.stdout).replace("\n          ", "  ");
        let about = help.split("Usage:").next()?.trim().replace('\n', " ");
        let mut verbs = Vec::new();
        let mut flags = Vec::new();
        for (heading, lines) in help.split("\n\n").filter_map(|part| part.split_once(":\n")) {
            for line in lines.lines().map(str::trim) {
                let (written, meaning) = line.split_once("  ").unwrap_or((line, ""));
                let entry = (written.to_owned(), meaning.trim().to_owned());
                match heading {
                    _ if ["help", "-h, --help"].contains(&written) => {}
                    _ if heading.to_lowercase().ends_with("commands") => verbs.push(entry),
                    _ if heading.starts_with("Example") || heading.starts_with("with ") => {}
                    _ if line.starts_with(['-', '<', '[']) => flags.push(entry),
                    _ => {}
                }
            }
        }
        Some(Self { name: name.to_owned(), about, verbs, flags })
    }

    /// This one and all below it.
    fn tree(name: &str) -> Vec<Self> {
        let verb = Self::of(name).unwrap();
        let below = verb.verbs.iter().flat_map(|(word, _)| Self::tree(&format!("{name} {word}")));
        let mut all: Vec<Self> = below.collect();
        all.insert(0, verb);
        all
    }

    /// Of `--switch`, `--takes-a-value=` or `--flag=choice`. What the help does not show is tried.
    fn takes(&self, flag: &str) -> bool {
        let shown = |(written, meaning): &Entry| {
            let long = &written[written.find("--").unwrap_or(0)..];
            match (long.split_once(" <"), flag.split_once('=')) {
                (Some((name, _)), Some((wanted, choice))) if name == wanted => {
                    choice.is_empty() || choices(meaning).any(|listed| listed == choice)
                }
                _ => long == flag,
            }
        };
        if flag == "--help" || self.flags.iter().any(shown) {
            return true;
        }
        let any_value = if flag.ends_with('=') { "1" } else { "" };
        let output = ask_for_help(&format!("{} {flag}{any_value}", self.name));
        let stderr = String::from_utf8_lossy(&output.stderr);
        output.status.success() || (flag.ends_with('=') && stderr.contains("invalid value '1'"))
    }
}

fn choices(meaning: &str) -> impl Iterator<Item = &str> {
    let list = meaning.split_once("[possible values: ").and_then(|(_, rest)| rest.split_once(']'));
    list.into_iter().flat_map(|(list, _)| list.split(", "))
}

fn refused(line: &str) -> Vec<String> {
    let name = line.split(" --").next().unwrap();
    let Some(verb) = Verb::of(name) else { return vec![format!("{name} is gone")] };
    let gone = line.split(' ').filter(|word| word.starts_with("--") && !verb.takes(word));
    gone.map(|flag| format!("{name} {flag} is gone")).collect()
}

#[test]
fn no_verb_flag_or_choice_is_gone() {
    // Most lines are the same in every release, and each costs a process.
    let tried = RefCell::new(BTreeSet::new());
    hold(|release| {
        let lines = read(&release.join("recorded/commands.txt")) + &read(&release.join("aliases"));
        let new = lines.lines().filter(|line| tried.borrow_mut().insert((*line).to_owned()));
        new.flat_map(refused).collect()
    });
}

#[test]
fn no_verb_flag_or_choice_of_desk_is_gone() {
    hold_since("0.3.0", |release| {
        let lines = read(&release.join("recorded/desk-commands.txt"));
        lines.lines().flat_map(refused).collect()
    });
}

#[test]
fn what_was_never_there_is_missed() {
    for words in ["never", "put --never", "put --never=", "put --srtp=never", "put --dry-run="] {
        assert_eq!(refused(&format!("meshctl trunks {words}")).len(), 1, "{words}");
    }
}

fn section(program: &str) -> String {
    let all = Verb::tree(program);
    let mut counts = BTreeMap::<&Entry, usize>::new();
    for flag in all.iter().flat_map(|verb| &verb.flags).filter(|flag| flag.0.starts_with('-')) {
        *counts.entry(flag).or_default() += 1;
    }
    counts.retain(|_, count| *count >= SHARED_BY);
    // A verb may give a global flag its own meaning, as `up` does with `--cert`.
    let is_global = |flag: &Entry| {
        counts.get(flag).is_some_and(|count| 2 * count > all.len())
            && all.iter().all(|verb| verb.flags.iter().any(|own| own.0 == flag.0))
    };

    let mut text = format!("\n## {program}\n\n{TABLE_HEAD}");
    for verb in &all {
        if all.len() > ROWS_MAX && verb.name.split(' ').count() == 2 {
            text += &format!("\n### {}\n\n{TABLE_HEAD}", verb.name);
        }
        let flags = verb.flags.iter().filter(|flag| !is_global(flag));
        let (shared, own): (Vec<&Entry>, Vec<&Entry>) =
            flags.partition(|flag| counts.contains_key(*flag));
        let mut takes: Vec<String> =
            own.iter().map(|(is, means)| format!("`{is}` {means}")).collect();
        let shared: Vec<&str> = shared.iter().filter_map(|flag| flag.0.split(' ').next()).collect();
        if !shared.is_empty() {
            takes.push(format!("`{}`", shared.join(" ")));
        }
        let (about, takes) = (cell(&verb.about), cell(&takes.join("<br>")));
        text += &format!("| `{}` | {about} | {takes} |\n", verb.name);
    }
    if !counts.is_empty() {
        text += &format!("\n### Shared flags of {program}\n\n| Flag | Meaning |\n|---|---|\n");
    }
    for flag in counts.keys() {
        let scope = if is_global(flag) { " (every verb)" } else { "" };
        text += &format!("| `{}`{scope} | {} |\n", cell(&flag.0), cell(&flag.1));
    }
    text
}

#[test]
fn the_page_is_up_to_date() {
    let programs = ["meshctl", "desk", "control-plane", "pop-node", "chaos"];
    let links = programs.map(|program| format!("[{program}](#{program})")).join(", ");
    let head = format!(
        "# Commands\n\nAll verbs and flags of {links}.\nFlags that many verbs share are explained \
         below their program's table. `--help` after a verb says which are required,\nand has \
         examples.\n"
    );
    hold_page("docs/reference/commands.md", &(head + &programs.map(section).concat()));
}
