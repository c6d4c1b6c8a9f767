//! Who has sent a mail, to whom, and whether the receiving server vouches for that.

use desk_platform::error::read_email;
use desk_platform::words::excerpt;
use desk_records::conversations::channel::adapter::join;
use desk_records::conversations::message::headers::{
    Authentication, Author, Headers, RECIPIENTS_MAX,
};
use mail_parser::{Addr, Address, HeaderForm, Message};

/// What a channel says about its mail.
#[derive(Clone, Default)]
pub struct Policy {
    /// The channel's address.
    pub own: String,
    /// Senders that name the customer in another header.
    pub forms: Vec<String>,
    pub authserv_id: Option<String>,
}

impl Policy {
    pub(super) fn is_form(&self, address: &str) -> bool {
        self.forms.iter().chain([&self.own]).any(|form| form.eq_ignore_ascii_case(address))
    }
}

pub(super) fn header<'a>(message: &'a Message<'_>, name: &str) -> Option<&'a str> {
    message
        .headers_raw()
        .find(|(key, _)| key.eq_ignore_ascii_case(name))
        .map(|(_, value)| value.trim())
}

fn read_author(Addr { name, address }: &Addr<'_>) -> Option<Author> {
    let address = read_email("", address.as_ref()?).ok()?;
    Some(Author { address, name: excerpt(name.as_deref().unwrap_or_default(), 200) })
}

pub(super) fn first_author(list: Option<&Address<'_>>) -> Option<Author> {
    let list = list?;
    let (index, mut author) =
        list.iter().take(3).enumerate().find_map(|(index, it)| Some((index, read_author(it)?)))?;
    // Without quotation marks, the comma in `Sample, Ana <ana@example.org>` begins another address.
    let before = list.iter().take(index).filter_map(|it| it.name().or(it.address()));
    author.name = excerpt(&join(", ", before.chain([author.name.as_str()])), 200);
    Some(author)
}

/// Finds the author in a `From` without angle brackets, or in one that is encoded as a whole.
fn read_loose_author(Addr { name, address }: &Addr<'_>) -> Option<Author> {
    let text = join(" ", [name, address].into_iter().flatten());
    let mut words = Vec::from_iter(text.split([' ', '<', '>', '"']));
    let address = words.remove(words.iter().rposition(|word| word.contains('@'))?);
    Some(Author { address: read_email("", address).ok()?, name: excerpt(&join(" ", words), 200) })
}

/// If `From` has no address, another header may have one. Such a mail is never verified.
pub(super) fn find_sender(message: &Message<'_>) -> Option<Author> {
    let first = message.from().and_then(Address::first);
    first_author(message.from()).or_else(|| read_loose_author(first?)).or_else(|| {
        let name = first.and_then(|it| it.name().or(it.address())).unwrap_or_default();
        let is_server = name.eq_ignore_ascii_case("mailer-daemon");
        let other = first_author(message.reply_to()).or_else(|| first_author(message.sender()));
        other.filter(|_| !is_server)
    })
}

/// Reads every header with a name that the parser does not know.
fn authors_in(message: &Message<'_>, name: &str) -> Vec<Author> {
    let found = message.headers().iter().find(|it| it.name.as_str().eq_ignore_ascii_case(name));
    let Some(found) = found else { return Vec::new() };
    let values = message.header_as(found.name.clone(), HeaderForm::Addresses);
    values
        .iter()
        .take(RECIPIENTS_MAX)
        .filter_map(|value| first_author(value.as_address()))
        .collect()
}

fn domain(address: &str) -> &str {
    address.rsplit('@').next().unwrap_or_default()
}

/// The topmost `Authentication-Results`. The sender can write those below it (RFC 8601 §5).
pub(super) struct Results {
    raw: String,
    /// Without comments and quoted strings, which may hold the sender's own words.
    plain: String,
}

impl Results {
    pub(super) fn read(message: &Message<'_>) -> Option<Self> {
        let raw = header(message, "Authentication-Results")?.to_lowercase();
        let mut depth = 0_u32;
        let mut is_quoted = false;
        let plain = raw.chars().filter(|c| {
            let was_plain = depth == 0 && !is_quoted;
            match c {
                '"' if depth == 0 => is_quoted = !is_quoted,
                '(' if !is_quoted => depth += 1,
                ')' if !is_quoted => depth = depth.saturating_sub(1),
                _ => {}
            }
            was_plain && depth == 0 && !is_quoted
        });
        Some(Self { plain: plain.collect(), raw })
    }

    /// Returns the name of the server, which is empty if it writes none.
    pub(super) fn authserv_id(&self) -> &str {
        let first = self.plain.split(';').next().and_then(|it| it.split_whitespace().next());
        first.filter(|word| !word.contains('=')).unwrap_or_default()
    }

    pub(super) fn is_from(&self, authserv_id: &str) -> bool {
        authserv_id.is_empty() || self.authserv_id().eq_ignore_ascii_case(authserv_id)
    }

    /// Returns the words of each clause that begins so.
    fn clauses(&self, start: &str) -> Vec<Vec<&str>> {
        let clauses = self.plain.split(';').filter(|clause| clause.trim_start().starts_with(start));
        clauses.map(|clause| clause.split_whitespace().collect()).collect()
    }

    fn vouches_for(&self, domain: &str) -> bool {
        fn property<'a>(words: &[&'a str], name: &str) -> Option<&'a str> {
            words.iter().find_map(|word| word.strip_prefix(name))
        }
        let has_dmarc = matches!(&*self.clauses("dmarc="), [words]
            if words.first() == Some(&"dmarc=pass") && property(words, "header.from=") == Some(domain));
        let has_dkim = self.clauses("dkim=pass ").iter().any(|words| {
            let signer =
                property(words, "header.d=").or(property(words, "header.i=").map(self::domain));
            signer == Some(domain)
        });
        (has_dmarc || has_dkim) && !self.raw.contains('\\')
    }
}

pub(super) fn authenticate(policy: &Policy, message: &Message<'_>) -> Authentication {
    let is_trusted = |it: &Results| policy.authserv_id.as_ref().is_some_and(|id| it.is_from(id));
    let Some(results) = Results::read(message).filter(is_trusted) else {
        return Authentication::Unverified;
    };
    let fields = message.headers_raw().filter(|(name, _)| name.eq_ignore_ascii_case("from"));
    let is_single = fields.count() == 1 && message.from().is_some_and(|it| it.iter().count() == 1);
    let from = first_author(message.from()).filter(|_| is_single);
    // In the raw text, so that an open quotation cannot hide it.
    if results.raw.contains("dmarc=fail") {
        Authentication::Failed
    } else if from.is_some_and(|from| results.vouches_for(domain(&from.address))) {
        Authentication::Verified
    } else {
        Authentication::Unverified
    }
}

/// Leaves out what no reply could be sent to.
fn read_list(list: Option<&Address<'_>>, count_max: usize) -> Vec<Author> {
    let authors = list.into_iter().flat_map(Address::iter).filter_map(read_author);
    authors.filter(|it| it.address.parse::<lettre::Address>().is_ok()).take(count_max).collect()
}

pub(super) fn has_further_recipients(message: &Message<'_>) -> bool {
    let count = |list| read_list(list, RECIPIENTS_MAX + 1).len();
    count(message.to()) + count(message.cc()) > RECIPIENTS_MAX
}

/// Returns nothing for a mail without a sender.
pub(super) fn read_headers(policy: &Policy, message: &Message<'_>) -> Option<Headers> {
    let mut from = find_sender(message)?;
    let reply_to = first_author(message.reply_to());
    let mut authentication = authenticate(policy, message);
    let mut via = None;
    if policy.is_form(&from.address) {
        let by_list =
            ["X-Original-From", "X-Original-Sender"].map(|name| authors_in(message, name));
        let mut named = reply_to.clone().into_iter().chain(by_list.concat());
        if let Some(customer) = named.find(|it| !policy.is_form(&it.address)) {
            via = Some(std::mem::replace(&mut from, customer).address);
            if authentication == Authentication::Verified {
                authentication = Authentication::Unverified;
            }
        }
    }
    let to = read_list(message.to(), RECIPIENTS_MAX);
    let cc = read_list(message.cc(), RECIPIENTS_MAX - to.len());
    let named =
        to.iter().chain(&cc).filter(|it| !it.name.is_empty() && !policy.is_form(&it.address));
    let names = named.map(|it| (it.address.clone(), it.name.clone())).collect();
    let [to, cc] = [to, cc].map(|list| Vec::from_iter(list.into_iter().map(|it| it.address)));
    Some(Headers {
        reply_to: reply_to
            .map(|it| it.address)
            .filter(|it| *it != from.address && !policy.is_form(it)),
        from: Some(from),
        via,
        to,
        cc,
        names,
        authentication: Some(authentication),
        // Exchange writes UTC wherever its user is.
        utc_offset_s: message.date().map(read_offset).filter(|seconds| *seconds != 0),
        ..Headers::default()
    })
}

fn read_offset(date: &mail_parser::DateTime) -> i32 {
    let seconds = i32::from(date.tz_hour) * 3_600 + i32::from(date.tz_minute) * 60;
    if date.tz_before_gmt { -seconds } else { seconds }
}

/// Returns the recipients that lead to this mailbox. If the mail names none, it has come through an alias,
/// which is taken to be in the channel's domain.
pub(super) fn find_own(policy: &Policy, message: &Message<'_>, headers: &Headers) -> Vec<String> {
    let delivered =
        ["Delivered-To", "X-Original-To"].map(|name| authors_in(message, name)).concat();
    let recipients = || headers.to.iter().chain(&headers.cc);
    let is_own = |it: &String| policy.is_form(it) || delivered.iter().any(|to| to.address == *it);
    let is_by_alias = !recipients().any(is_own);
    let may_be_alias =
        |it: &String| is_by_alias && domain(it).eq_ignore_ascii_case(domain(&policy.own));
    recipients().filter(|it| is_own(it) || may_be_alias(it)).cloned().collect()
}
