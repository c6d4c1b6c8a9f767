//! Webhooks, e-mail addresses and mail servers as an operator writes them. No error repeats one, because its path or
//! password is a secret.

use std::fmt;

use anyhow::{Context as _, Result, ensure};
use control_core::object::notifications::URL_BYTES_MAX;
use sha2::{Digest as _, Sha256};
use url::{Position, Url};

pub(crate) fn email(text: &str) -> Result<String> {
    let is_odd = |c: char| c.is_whitespace() || c.is_control() || "<>,;\"*@/".contains(c);
    let is_part = |part: &str| !part.is_empty() && !part.contains(is_odd);
    let is_valid = text.split_once('@').is_some_and(|(user, host)| is_part(user) && is_part(host));
    ensure!(is_valid && text.len() <= 254, "expected an address such as you@example.com");
    Ok(text.to_lowercase())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Ntfy,
    Slack,
}

pub enum Receiver {
    Webhook(Format, Url),
    Email(String),
}

impl Format {
    const fn name(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Ntfy => "ntfy",
            Self::Slack => "slack",
        }
    }
}

impl Receiver {
    pub fn parse(text: &str) -> Result<Self> {
        if !text.contains("://") {
            let address = email(text.trim_start_matches("mailto:")).ok();
            let expected = "expected an https:// URL, an e-mail address, @FILE or none";
            return address.map(Self::Email).context(expected);
        }
        let is_list = text.split(',').skip(1).any(|part| part.contains("://"));
        ensure!(!is_list, "expected one receiver: repeat --notify for each");
        let named = [Format::Json, Format::Ntfy, Format::Slack]
            .into_iter()
            .find_map(|it| Some((it, text.strip_prefix(it.name())?.strip_prefix('+')?)));
        let url = web_url(named.map_or(text, |(_, rest)| rest))?;
        let usual = match url.host_str().unwrap_or_default() {
            "hooks.slack.com" => Format::Slack,
            host if host.starts_with("ntfy.") => Format::Ntfy,
            _ => Format::Json,
        };
        Ok(Self::Webhook(named.map_or(usual, |(format, _)| format), url))
    }

    /// Returns the number that stands for it in a ledger. Ledgers are no secret, so no password goes into it.
    pub fn key(&self) -> usize {
        let place = match self {
            Self::Webhook(_, url) => &url[Position::BeforeHost..],
            Self::Email(_) => "",
        };
        let digest = Sha256::digest(format!("{self}{place}"));
        digest.iter().take(4).fold(0, |key, byte| (key << 8) | usize::from(*byte))
    }
}

/// Leaves out the secret parts.
impl fmt::Display for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Webhook(format, url) => {
                write!(f, "{} ({})", url.host_str().unwrap_or_default(), format.name())
            }
            Self::Email(address) => f.write_str(address),
        }
    }
}

/// Returns the receivers without their secrets. Those that would look alike get their place in the list.
pub fn names(receivers: &[String]) -> Vec<String> {
    let name = |text: &String| Receiver::parse(text).map(|it| it.to_string()).unwrap_or_default();
    let plain = Vec::from_iter(receivers.iter().map(name));
    let number = |(place, name): (u32, &String)| {
        let is_ambiguous = plain.iter().filter(|other| *other == name).count() > 1;
        if is_ambiguous { format!("{name} #{place}") } else { name.clone() }
    };
    (1..).zip(&plain).map(number).collect()
}

pub fn web_url(text: &str) -> Result<Url> {
    url(text, ["https", "http"]).context("expected a URL such as https://example.com/hook")
}

pub fn smtp_url(text: &str) -> Result<Url> {
    let check = |url: Url| {
        let has_rest = url.path().len() > 1 || url.query().or(url.fragment()).is_some();
        ensure!(!has_rest, "it goes on after the port");
        Ok(url)
    };
    url(text, ["smtp", "smtps"]).and_then(check).context(
        "expected a URL such as smtp://USER:PASSWORD@mail.example.com:587, in which a password has %23 \
         for #, %2F for / and %3F for ?",
    )
}

fn url(text: &str, schemes: [&str; 2]) -> Result<Url> {
    ensure!(text.len() <= URL_BYTES_MAX, "it has more than {URL_BYTES_MAX} bytes");
    ensure!(!text.contains(|it: char| it.is_whitespace() || it.is_control()), "it has a space");
    let url = Url::parse(text)?;
    ensure!(schemes.contains(&url.scheme()), "it must begin with {}://", schemes.join(":// or "));
    ensure!(url.has_host(), "it has no host");
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_follows_the_path_and_not_the_password() {
        let key = |text| Receiver::parse(text).unwrap().key();
        assert_ne!(key("https://a.example/1"), key("https://a.example/2"));
        assert_ne!(key("a@example.com"), key("b@example.com"));
        assert_eq!(key("https://me:old@a.example/1"), key("https://me:new@a.example/1"));
    }

    #[test]
    fn receivers_at_one_host_are_numbered() {
        let all = ["https://a/1", "slack+https://a/2", "https://a/3"].map(str::to_owned);
        assert_eq!(names(&all), ["a (json) #1", "a (slack)", "a (json) #3"]);
    }

    #[test]
    fn the_format_follows_from_the_host_or_a_prefix() {
        for (text, shown) in [
            ("https://hooks.slack.com/services/secret", "hooks.slack.com (slack)"),
            ("https://ntfy.sh/secret", "ntfy.sh (ntfy)"),
            ("ntfy+https://me:secret@push.example.com/secret", "push.example.com (ntfy)"),
            ("slack+https://chat.example.com/hooks/secret", "chat.example.com (slack)"),
            ("json+https://ntfy.example.com/secret", "ntfy.example.com (json)"),
            ("http://192.0.2.1:8080/?key=secret", "192.0.2.1 (json)"),
            ("mailto:Ops@example.com", "ops@example.com"),
        ] {
            assert_eq!(Receiver::parse(text).unwrap().to_string(), shown);
        }
    }

    #[test]
    fn a_mistake_is_refused_without_its_secret() {
        let long = format!("https://example.com/{}", "secret".repeat(400));
        for text in [
            "example.com/secret",
            "teams+https://a/secret",
            "https://a/secret b",
            "https://",
            &long,
        ] {
            let error = format!("{:#}", Receiver::parse(text).err().unwrap());
            assert!(error.starts_with("expected") && !error.contains("secret"), "{error}");
        }
    }
}
