//! The entries of a rule's `sender`.

use anyhow::Result;
use desk_platform::error::{invalid, read_email};
use mesh_numbers::Format;

enum Pattern {
    Number(String),
    /// The part before the `@`, and the domain.
    Address(String, String),
    Domain(String),
    /// With its leading dot.
    Subdomains(String),
}

/// Returns it in Punycode, so that both spellings are the same.
fn read_domain(text: &str) -> Option<String> {
    let domain = url::quirks::domain_to_ascii(text);
    let is_label = |it: &str| {
        !it.is_empty()
            && it.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    domain.split('.').all(is_label).then_some(domain)
}

fn read(entry: &str) -> Option<Pattern> {
    let entry = entry.trim();
    let entry = match entry.split_once('<') {
        Some((_, address)) => address.strip_suffix('>')?.trim(),
        None => entry,
    };
    let entry = entry.strip_prefix("mailto:").unwrap_or(entry);
    let Some((user, domain)) = entry.split_once('@') else {
        let number = mesh_numbers::read(entry, Format::default()).ok()?;
        return Some(Pattern::Number(number.e164.as_str().to_owned()));
    };
    let (user, domain) = (user.trim(), domain.trim());
    if !["", "*"].contains(&user) {
        read_email("", &format!("{user}@{domain}")).ok().filter(|_| !user.contains('*'))?;
        return Some(Pattern::Address(user.to_lowercase(), read_domain(domain)?));
    }
    match domain.strip_prefix("*.") {
        Some(parent) => Some(Pattern::Subdomains(format!(".{}", read_domain(parent)?))),
        None => read_domain(domain).filter(|it| it.contains('.')).map(Pattern::Domain),
    }
}

pub(super) fn check(entries: &[String]) -> Result<()> {
    let rule = "must have entries like name@example.com, @example.com or +493023125000";
    entries.iter().all(|it| read(it).is_some()).then_some(()).ok_or_else(|| invalid("sender", rule))
}

/// `senders` are numbers in E.164, and addresses.
pub(super) fn matches(entry: &str, senders: &[String]) -> bool {
    let mut addresses = senders.iter().filter_map(|sender| {
        let (user, domain) = sender.rsplit_once('@')?;
        Some((user.to_lowercase(), read_domain(domain)?))
    });
    match read(entry) {
        Some(Pattern::Number(number)) => {
            mesh_numbers::forms_of(&number).iter().any(|form| senders.contains(form))
        }
        Some(Pattern::Address(user, domain)) => addresses.any(|it| it.0 == user && it.1 == domain),
        Some(Pattern::Domain(domain)) => addresses.any(|(_, own)| own == domain),
        Some(Pattern::Subdomains(end)) => addresses.any(|(_, own)| own.ends_with(&end)),
        None => false,
    }
}
