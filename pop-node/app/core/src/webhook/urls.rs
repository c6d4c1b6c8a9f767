//! URLs that are sent and signed as they were written.
//!
//! [`Url`] turns `'` in a query into `%27`, although both are valid and signatures tell them apart.
//! So the fragment, which is never sent, notes which were which: `#quotes=10` means `'`, then `%27`.

use url::{ParseError, Position, Url};

const QUOTES: &str = "quotes=";

/// Parses a URL, which may be relative to `base`.
pub fn parse(text: &str, base: Option<&Url>) -> Result<Url, ParseError> {
    if let Some(base) = base.filter(|_| text.is_empty()) {
        return Ok(base.clone());
    }
    let mut url = Url::options().base_url(base).parse(text)?;
    let sent = text.split('#').next().unwrap_or_default();
    let query = sent.split_once('?').map_or("", |(_, query)| query);
    if query.contains('\'') {
        let flags = query.split("%27").map(|part| "1".repeat(part.matches('\'').count()));
        let flags = flags.collect::<Vec<_>>().join("0");
        let overrides = url.fragment().map(|own| format!("&{own}")).unwrap_or_default();
        url.set_fragment(Some(&format!("{QUOTES}{flags}{overrides}")));
    }
    Ok(url)
}

/// Returns the `NAME` of `#event=NAME&digits=KEYS` if these are the keys. Nodes of 0.4.0 ignore such a fragment.
pub fn find_event(url: &str, digits: &str) -> Option<String> {
    let pairs = url::form_urlencoded::parse(url.split_once('#')?.1.as_bytes());
    let find = |name: &str| pairs.filter(|(key, _)| key == name).last().map(|(_, value)| value);
    find("event").filter(|_| find("digits").is_some_and(|keys| keys == digits)).map(Into::into)
}

/// Returns the path and query for the request line.
pub fn target(url: &Url) -> String {
    let flags = url.fragment().and_then(|fragment| fragment.strip_prefix(QUOTES));
    let mut flags = flags.unwrap_or_default().chars().take_while(char::is_ascii_digit);
    let mut parts = url[Position::AfterPath..Position::AfterQuery].split("%27");
    let mut target = format!("{}{}", url.path(), parts.next().unwrap_or_default());
    for part in parts {
        target.extend([if flags.next() == Some('1') { "'" } else { "%27" }, part]);
    }
    target
}

/// Returns the URL as its server sees it: without user, password and fragment.
pub fn as_sent(url: &Url) -> String {
    format!("{}://{}{}", url.scheme(), &url[Position::BeforeHost..Position::AfterPort], target(url))
}
