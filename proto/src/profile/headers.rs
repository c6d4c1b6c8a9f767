//! Header rules: their grammar and their effect. POPs and `meshctl trunks headers` run the same code.
//!
//! A rule borrows its text and is read without allocating, so nothing compiled has to be kept.

use super::Invalid;
use crate::call::SipHeader;
use crate::control::HeaderOptions;

const RULES_MAX: usize = 32;
const RULE_BYTES_MAX: usize = 512;
/// What is passed in with one call. It has to fit into the setup between POPs.
const PASSED_BYTES_MAX: usize = 4_096;

/// Transactions, dialogs and privacy depend on these, so no rule touches them.
const PROTECTED: [&str; 22] = [
    "Authorization",
    "Call-ID",
    "Contact",
    "Content-Disposition",
    "Content-Encoding",
    "Content-Length",
    "Content-Type",
    "CSeq",
    "From",
    "Max-Forwards",
    "Min-SE",
    "Privacy",
    "Proxy-Authorization",
    "Proxy-Require",
    "RAck",
    "Record-Route",
    "Require",
    "Route",
    "RSeq",
    "Session-Expires",
    "To",
    "Via",
];
/// The POP writes these itself. Passing them would go around the identity options.
const NEVER_PASSED: [&str; 11] = [
    "Allow",
    "Date",
    "Diversion",
    "Geolocation",
    "Geolocation-Routing",
    "History-Info",
    "Identity",
    "P-Asserted-Identity",
    "P-Preferred-Identity",
    "Remote-Party-ID",
    "Supported",
];

/// Refuses what can never be right.
pub fn check(options: &HeaderOptions) -> Result<(), Invalid> {
    if options.rules.len() > RULES_MAX {
        let problem = format!("has more than {RULES_MAX} rules; cover several names with X-*");
        return Err(Invalid::new("headers.rules", problem));
    }
    options.rules.iter().try_for_each(|text| {
        Rule::parse(text)
            .and_then(|rule| rule.check())
            .map_err(|problem| Invalid::new("headers.rules", format!("has {text:?}: {problem}")))
    })
}

/// Splits a rule that sets a header into what stands before the colon, and the value. A value may be
/// a key of the carrier's API; that of Privacy is a fixed word, and is left out.
pub fn split_secret(text: &str) -> Option<(&str, &str)> {
    let rule = Rule::parse(text).ok().filter(|rule| !is_among(rule.name, &PROTECTED))?;
    let Action::Set(value) = rule.action else { return None };
    Some((text.split(':').next()?.trim(), value))
}

/// Applies the `in` rules to the headers of an INVITE, and returns those that are passed in.
pub fn apply_in(options: &HeaderOptions, headers: &mut Vec<SipHeader>) -> Vec<SipHeader> {
    for rule in rules(options, Direction::In) {
        match rule.action {
            Action::Set(value) => set(headers, rule.name, value),
            Action::Drop => headers.retain(|header| !rule.matches(header)),
            Action::Pass => {}
        }
    }
    let mut room = PASSED_BYTES_MAX;
    let mut passed = Vec::new();
    for header in headers.iter() {
        if rules(options, Direction::In).any(|rule| rule.passes(header))
            && let Some(left) = room.checked_sub(header.name.len() + header.value.len())
        {
            room = left;
            passed.push(header.clone());
        }
    }
    passed
}

/// The call that `out` rules are applied to.
#[derive(Clone, Copy)]
pub struct Outgoing<'a> {
    /// `None` if there is no number or it is withheld: a rule with `{caller}` sets nothing then.
    pub caller: Option<&'a str>,
    /// For `{called}`.
    pub called: &'a str,
    /// What the caller's trunk passed in.
    pub passed: &'a [SipHeader],
}

/// Applies the `out` rules to the headers of an INVITE.
pub fn apply_out(options: &HeaderOptions, headers: &mut Vec<SipHeader>, call: Outgoing<'_>) {
    for rule in rules(options, Direction::Out) {
        match rule.action {
            Action::Set(value) if value.contains("{caller}") && call.caller.is_none() => {}
            Action::Set(value) => {
                let value = value.replace("{caller}", call.caller.unwrap_or_default());
                set(headers, rule.name, &value.replace("{called}", call.called));
            }
            Action::Drop => headers.retain(|header| !rule.matches(header)),
            Action::Pass => {
                let passed = call.passed.iter().filter(|header| rule.passes(header));
                headers.retain(|old| {
                    !passed.clone().any(|new| new.name.eq_ignore_ascii_case(&old.name))
                });
                headers.extend(passed.cloned());
            }
        }
    }
}

/// A rule of a newer version that this one cannot read is skipped.
fn rules(options: &HeaderOptions, direction: Direction) -> impl Iterator<Item = Rule<'_>> {
    let all = options.rules.iter().filter_map(|text| Rule::parse(text).ok());
    all.filter(move |rule| rule.direction == direction)
}

fn set(headers: &mut Vec<SipHeader>, name: &str, value: &str) {
    headers.retain(|header| !header.name.eq_ignore_ascii_case(name));
    headers.push(SipHeader { name: name.to_owned(), value: value.into() });
}

fn is_among(name: &str, names: &[&str]) -> bool {
    names.iter().any(|known| known.eq_ignore_ascii_case(name))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    In,
    Out,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action<'a> {
    Set(&'a str),
    Drop,
    Pass,
}

struct Rule<'a> {
    direction: Direction,
    action: Action<'a>,
    /// May end in `*`.
    name: &'a str,
}

impl<'a> Rule<'a> {
    fn parse(text: &'a str) -> Result<Self, &'static str> {
        const FORM: &str = "write in or out, then set NAME: VALUE, drop NAME or pass NAME";
        if text.len() > RULE_BYTES_MAX {
            return Err("shorten it to 512 bytes");
        }
        let (head, value) = match text.split_once(':') {
            Some((head, value)) => (head, Some(value.trim())),
            None => (text, None),
        };
        let mut words = head.split_ascii_whitespace();
        let direction = match words.next() {
            Some("in") => Direction::In,
            Some("out") => Direction::Out,
            _ => return Err(FORM),
        };
        let action = match (words.next(), value) {
            (Some("set"), Some(value)) if !value.is_empty() => Action::Set(value),
            (Some("drop"), None) => Action::Drop,
            (Some("pass"), None) => Action::Pass,
            _ => return Err(FORM),
        };
        let (Some(name), None) = (words.next(), words.next()) else { return Err(FORM) };
        Ok(Self { direction, action, name })
    }

    fn check(&self) -> Result<(), &'static str> {
        let stem = match self.action {
            Action::Set(_) => self.name,
            Action::Drop | Action::Pass => self.name.strip_suffix('*').unwrap_or(self.name),
        };
        if stem.len() < 2 || !stem.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
        {
            return Err("write the full name of a header; drop and pass also take one like X-*");
        }
        let is_in = self.direction == Direction::In;
        let withholds =
            is_in && self.name.eq_ignore_ascii_case("Privacy") && self.action == Action::Set("id");
        if is_among(self.name, &PROTECTED) && !withholds {
            return Err("calls depend on this header; use the numbers.* and identity.* options");
        }
        match self.action {
            Action::Pass if is_among(self.name, &NEVER_PASSED) => {
                Err("the POP writes this header itself; use the identity.* options")
            }
            Action::Drop if !is_in && self.name.eq_ignore_ascii_case("User-Agent") => {
                Err("every request has this header; set another value instead")
            }
            Action::Set(value) if value.contains(char::is_control) => Err("write it on one line"),
            Action::Set(value) => {
                let is_known =
                    |rest: &str| rest.starts_with("caller}") || rest.starts_with("called}");
                let mut placeholders =
                    value.split('{').skip(1).filter(|rest| rest.starts_with(char::is_alphabetic));
                match placeholders.all(|rest| !is_in && is_known(rest)) {
                    true => Ok(()),
                    false => Err("the placeholders are {caller} and {called}, in out rules only"),
                }
            }
            Action::Drop | Action::Pass => Ok(()),
        }
    }

    fn matches(&self, header: &SipHeader) -> bool {
        let name = header.name.as_str();
        let is_named = match self.name.strip_suffix('*') {
            Some(stem) => {
                name.get(..stem.len()).is_some_and(|head| head.eq_ignore_ascii_case(stem))
            }
            None => name.eq_ignore_ascii_case(self.name),
        };
        is_named && !is_among(name, &PROTECTED)
    }

    fn passes(&self, header: &SipHeader) -> bool {
        self.action == Action::Pass
            && self.matches(header)
            && !is_among(&header.name, &NEVER_PASSED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(rules: &[&str]) -> HeaderOptions {
        HeaderOptions { rules: rules.iter().map(|rule| (*rule).to_owned()).collect() }
    }

    #[test]
    fn a_wrong_rule_is_refused_with_its_fix() {
        for (rule, fix) in [
            ("set X-A: 1", "write in or out"),
            ("out set X-A", "write in or out"),
            ("out drop X-A X-B", "write in or out"),
            ("out set X-*: 1", "full name"),
            ("in drop f", "full name"),
            ("in pass *", "full name"),
            ("out set via: x", "calls depend"),
            ("out drop Privacy", "calls depend"),
            ("in set Privacy: none", "calls depend"),
            ("in pass P-Asserted-Identity", "identity.*"),
            ("out drop User-Agent", "set another"),
            ("out set X-A: 1\r\nVia: x", "one line"),
            ("out set X-A: {from}", "placeholders"),
            ("in set X-A: {caller}", "placeholders"),
        ] {
            let error_text = check(&options(&[rule])).unwrap_err().to_string();
            assert!(error_text.contains(fix), "{rule}: {error_text}");
        }
        assert!(check(&options(&["in drop X-A"; RULES_MAX + 1])).is_err());
        let good = ["in set Privacy: id", "out set X-A: {\"to\":\"{called}\"}", "in  pass X-*"];
        assert!(check(&options(&good)).is_ok());
    }

    #[test]
    fn what_is_passed_in_is_bounded() {
        let header = |bytes| SipHeader { name: "X-A".into(), value: vec![b'a'; bytes] };
        let mut headers = vec![header(3_000), header(3_000), header(9)];
        assert_eq!(apply_in(&options(&["in pass x-a"]), &mut headers), [header(3_000), header(9)]);
    }
}
