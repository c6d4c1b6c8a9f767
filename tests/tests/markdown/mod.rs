//! Reads just enough Markdown to follow links as GitHub does. HTML and underlined headings are left out.

use std::collections::BTreeSet;
use std::path::Path;

/// The lines outside fenced code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        !in_code && !is_fence
    })
}

/// The targets of inline links, images and link definitions that have no URL scheme.
pub(crate) fn relative_links(text: &str) -> Vec<String> {
    let mut links = Vec::new();
    for line in prose(text) {
        let line: String = line.split('`').step_by(2).collect();
        let definition = line.strip_prefix('[').and_then(|rest| rest.split_once("]: "));
        let definition = definition.filter(|(label, _)| !label.contains([']', '^']));
        let targets = line.split("](").skip(1).chain(definition.map(|(_, target)| target));
        let targets = targets.filter_map(|rest| rest.split([')', ' ']).next());
        links.extend(targets.filter(|target| !target.contains(':')).map(str::to_owned));
    }
    links
}

/// The anchor of each heading: lower case, without punctuation, with hyphens for spaces, and
/// numbered if it repeats.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for line in prose(text).filter(|line| line.starts_with('#')) {
        let Some(heading) = line.trim_start_matches('#').strip_prefix(' ') else { continue };
        let mut parts = heading.trim().split("](");
        let first = parts.next();
        let after_links = parts.filter_map(|part| Some(part.split_once(')')?.1));
        let mut base = first.into_iter().chain(after_links).collect::<String>().to_lowercase();
        base.retain(|c| c.is_alphanumeric() || " -_".contains(c));
        let base = base.replace(' ', "-");
        let mut anchor = base.clone();
        let mut repeats = 0;
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{base}-{repeats}");
        }
    }
    anchors
}

/// Whether a link on `page` leads to a file below the canonical `root`, and to a heading there if it
/// names one.
pub(crate) fn resolves(root: &Path, page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let mut target = root.join(page);
    if !file.is_empty() {
        target.pop();
        target.push(file);
    }
    if !target.canonicalize().is_ok_and(|target| target.starts_with(root)) {
        return false;
    }
    anchor.is_empty()
        || target.extension().is_none_or(|extension| extension != "md")
        || anchors(&std::fs::read_to_string(target).expect("text")).contains(anchor)
}

#[test]
fn links_are_found_outside_code() {
    let text =
        "[`a`](a.md#x) ![b](b.png \"B\") `[c](c)` [d](https://d)\n```\n[e](e)\n```\n[f]: f.md";
    assert_eq!(relative_links(text), ["a.md#x", "b.png", "f.md"]);
}

#[test]
fn anchors_follow_githubs_rules() {
    let text = "# A `b_c`: 0.2 & Ü\n## [Up](x.md) now\n## Up now\n```sh\n# comment\n```";
    assert_eq!(Vec::from_iter(anchors(text)), ["a-b_c-02--ü", "up-now", "up-now-1"]);
}

#[test]
fn a_missing_file_or_heading_does_not_resolve() {
    let dir = tempfile::tempdir().expect("a directory");
    let root = dir.path().canonicalize().expect("a path");
    std::fs::write(root.join("a.md"), "# One").expect("written");
    let links = ["a.md", "#one", "./a.md#one", "b.md", "#two", "a.md#two", ".."];
    let results = links.map(|link| resolves(&root, Path::new("a.md"), link));
    assert_eq!(results, [true, true, true, false, false, false, false]);
}
