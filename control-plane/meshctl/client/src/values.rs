//! Values of arguments: durations, moments, tags, types of numbers.

use std::collections::BTreeMap;

use anyhow::{Context, Result, anyhow};
use clap::{Args, ValueEnum};
use control_plane::clock::wall_ms;
use proto::control::{
    AddressRule, ComplianceKind, ComplianceStatus, EndUserType, Expect, NumberCompliance,
    NumberState, NumberType, PortEvent, PortState, ReadConsistency, ReadOptions, Shelf, Tag,
};
use proto::id::PopId;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// "90s", "30m", "12h", "45d", as milliseconds.
pub fn duration_ms(text: &str) -> Result<u64, String> {
    let wrong = || format!("{text:?} is not a duration like 90s, 30m, 12h or 45d");
    let split = text.find(|c: char| !c.is_ascii_digit()).ok_or_else(wrong)?;
    let (count, unit) = text.split_at(split);
    let count: u64 = count.parse().map_err(|_| wrong())?;
    let unit_ms = match unit {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return Err(wrong()),
    };
    count.checked_mul(unit_ms).ok_or_else(wrong)
}

/// A moment: RFC 3339, or "+3d" from now; as Unix milliseconds.
pub fn moment_ms(text: &str) -> Result<u64, String> {
    if let Some(ahead) = text.strip_prefix('+') {
        return Ok(wall_ms().saturating_add(duration_ms(ahead)?));
    }
    let wrong = |_| format!("{text:?} is not a time like 2027-01-31T10:00:00Z or +3d");
    let moment = OffsetDateTime::parse(text, &Rfc3339).map_err(wrong)?;
    u64::try_from(moment.unix_timestamp_nanos() / 1_000_000)
        .map_err(|_| format!("{text:?} is before 1970"))
}

/// Formats a log timestamp, or a dash for 0.
pub fn moment(unix_ms: u64) -> String {
    exact_moment(unix_ms - unix_ms % 1_000)
}

/// The same with its milliseconds.
pub fn exact_moment(unix_ms: u64) -> String {
    let nanos = i128::from(unix_ms) * 1_000_000;
    let moment = OffsetDateTime::from_unix_timestamp_nanos(nanos).ok();
    let text = moment.filter(|_| unix_ms > 0).and_then(|moment| moment.format(&Rfc3339).ok());
    text.unwrap_or_else(|| "-".into())
}

/// Formats a count with its noun, such as `1 call` or `2 calls`.
pub fn counted(count: impl std::fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// KEY=VALUE, or KEY.
pub fn tag(text: &str) -> Result<Tag, String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.is_empty() {
        return Err(format!("{text:?} is not a tag like customer=4711"));
    }
    Ok(Tag { key: key.into(), value: value.into() })
}

/// "customer=4711 vip"
pub fn tags(tags: &[Tag]) -> String {
    let all = tags.iter().map(|tag| match tag.value.as_str() {
        "" => tag.key.clone(),
        value => format!("{}={value}", tag.key),
    });
    all.collect::<Vec<_>>().join(" ")
}

macro_rules! words {
    ($(#[$doc:meta])* $name:ident for $of:ident, $unknown:literal:
        $($variant:ident = $word:literal),* $(,)?) => {
        $(#[$doc])*
        #[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
        pub enum $name { $(#[value(name = $word)] $variant),* }

        impl $name {
            /// Returns the API's enum value.
            pub fn of(given: Option<Self>) -> i32 {
                given.map_or($of::Unspecified, |one| match one { $(Self::$variant => $of::$variant),* })
                    .into()
            }

            /// Returns the display name.
            pub fn word(of: i32) -> &'static str {
                match $of::try_from(of) {
                    $(Ok($of::$variant) => $word,)*
                    Ok($of::Unspecified) | Err(_) => $unknown,
                }
            }
        }
    };
}

words! {
    /// What a number is for.
    Type for NumberType, "-":
    Local = "local", National = "national", Mobile = "mobile", TollFree = "toll-free",
}

words! {
    /// A number's lifecycle state.
    State for NumberState, "unknown":
    Active = "active", Available = "available", Blocked = "blocked",
    Decommissioned = "decommissioned", Pending = "pending", PortedOut = "ported-out",
    PortingIn = "porting-in", PortingOut = "porting-out", Quarantine = "quarantine",
    Reserved = "reserved", Suspended = "suspended",
}

words! {
    /// The kind of end user that a country's requirements apply to.
    EndUser for EndUserType, "-":
    Individual = "individual", Business = "business",
}

words! {
    /// The state of a port order.
    PortStateWord for PortState, "unknown":
    Draft = "draft", Submitted = "submitted", Exception = "exception",
    FocConfirmed = "foc-confirmed", Completed = "completed", Cancelled = "cancelled",
    Rejected = "rejected", Snapback = "snapback",
}

words! {
    /// What happened to a port order.
    PortEventWord for PortEvent, "unknown":
    Submitted = "submitted", Exception = "exception", FocConfirmed = "foc-confirmed",
    Completed = "completed", Cancelled = "cancelled", Rejected = "rejected",
    Snapback = "snapback",
}

words! {
    /// Which address a number needs.
    Address for AddressRule, "-":
    None = "none", Any = "any", National = "national", Local = "local",
}

words! {
    /// What a compliance record is.
    Kind for ComplianceKind, "-":
    Bundle = "bundle", Address = "address", EmergencyAddress = "emergency-address",
}

words! {
    /// The review status of a compliance record.
    Status for ComplianceStatus, "-":
    Draft = "draft", Submitted = "submitted", Approved = "approved", Rejected = "rejected",
    Expired = "expired",
}

impl Type {
    /// Parses a number type from a file.
    pub fn parse(word: &str) -> Result<i32, String> {
        let word = word.replace(['_', ' '], "-");
        let found = <Self as ValueEnum>::from_str(&word, true);
        found
            .map(|one| Self::of(Some(one)))
            .map_err(|_| format!("type {word:?} must be local, national, mobile or toll-free"))
    }
}

/// Selects a part of the inventory.
#[derive(Args, Clone, Default)]
pub struct Filter {
    /// Number pool
    #[arg(long)]
    pub pool: Option<String>,
    /// Country, such as DE; 001 for non-geographic numbers
    #[arg(long, value_name = "ISO")]
    pub country: Option<String>,
    /// Area
    #[arg(long)]
    pub(crate) area: Option<String>,
    /// Number type
    #[arg(long = "type", value_enum, value_name = "TYPE")]
    pub(crate) kind: Option<Type>,
    /// Carrier that provides the numbers
    #[arg(long)]
    pub(crate) carrier: Option<String>,
}

impl Filter {
    pub fn is_empty(&self) -> bool {
        self.shelf() == Shelf::default()
    }

    pub fn shelf(&self) -> Shelf {
        let text = |given: &Option<String>| given.clone().unwrap_or_default();
        Shelf {
            pool: text(&self.pool),
            country: text(&self.country),
            area: text(&self.area),
            r#type: Type::of(self.kind),
            carrier: text(&self.carrier),
        }
    }
}

/// Preconditions of a write.
#[derive(Args, Clone, Default)]
pub struct Expected {
    /// Write only if the object still has this generation
    #[arg(long, value_name = "N")]
    pub(crate) if_generation: Option<u64>,
    /// Write only if the object still has this etag
    #[arg(long, value_name = "ETAG")]
    pub if_etag: Option<String>,
}

impl Expected {
    pub fn expect(&self) -> Option<Expect> {
        let generation = self.if_generation;
        let etag = self.if_etag.clone();
        (generation.is_some() || etag.is_some()).then(|| Expect {
            generation: generation.unwrap_or_default(),
            etag: etag.unwrap_or_default(),
        })
    }
}

/// The compliance records that a tenant presents for a number.
#[derive(Args, Clone, Default)]
pub struct ComplianceRefs {
    /// Id of the approved identity bundle
    #[arg(long, value_name = "RECORD")]
    pub(crate) bundle: Option<String>,
    /// Id of the address record
    #[arg(long, value_name = "RECORD")]
    pub(crate) address: Option<String>,
    /// Id of the emergency address record
    #[arg(long, value_name = "RECORD")]
    pub(crate) emergency_address: Option<String>,
}

impl ComplianceRefs {
    pub fn compliance(&self) -> Option<NumberCompliance> {
        let text = |given: &Option<String>| given.clone().unwrap_or_default();
        let shown = NumberCompliance {
            bundle_id: text(&self.bundle),
            address_id: text(&self.address),
            emergency_address_id: text(&self.emergency_address),
        };
        (shown != NumberCompliance::default()).then_some(shown)
    }
}

/// How fresh the answer must be.
#[derive(Args, Clone, Copy, Default)]
pub struct Read {
    /// Read the node's local state, which may be stale; works without a quorum
    #[arg(long, conflicts_with_all = ["min_revision", "max_staleness"])]
    pub local: bool,
    /// Read at least this revision, such as one that a write printed
    #[arg(long, value_name = "N", conflicts_with = "max_staleness")]
    pub min_revision: Option<u64>,
    /// Accept data up to this old, such as 500ms
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub max_staleness: Option<u64>,
}

impl Read {
    pub fn options(self) -> Option<ReadOptions> {
        let min_revision = self.min_revision;
        let max_staleness_ms = self.max_staleness;
        let consistency = match (self.local, min_revision, max_staleness_ms) {
            (true, ..) => ReadConsistency::Local,
            (_, Some(_), _) => ReadConsistency::AtLeastRevision,
            (_, _, Some(_)) => ReadConsistency::BoundedStaleness,
            _ => ReadConsistency::Linearizable,
        };
        Some(ReadOptions {
            consistency: consistency.into(),
            min_revision: min_revision.unwrap_or_default(),
            max_staleness_ms: max_staleness_ms.unwrap_or_default(),
        })
    }
}

/// Limits the length of a list.
#[derive(Args, Clone, Copy)]
pub struct Pages {
    /// Maximum number of entries
    #[arg(long, default_value_t = 1_000, value_name = "N", conflicts_with = "all")]
    pub limit: usize,
    /// Fetch all pages
    #[arg(long)]
    pub all: bool,
}

impl Pages {
    /// Returns the total number of entries to fetch.
    pub fn limit(self) -> usize {
        if self.all { usize::MAX } else { self.limit }
    }

    /// Returns the size of the next page, after `have` entries have been fetched.
    pub fn next(self, have: usize, most: u32) -> u32 {
        u32::try_from(self.limit().saturating_sub(have)).unwrap_or(most).min(most)
    }
}

/// Formats a duration in the most readable unit.
pub fn span(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Checks that a name is valid in a certificate.
pub fn label(text: &str) -> Result<String> {
    PopId::new(text).map(|_| text.to_owned()).map_err(|error| anyhow!("\"{text}\" {error}"))
}

pub fn country(text: &str) -> Result<String> {
    let found = proto::numbering::country(&text.to_uppercase());
    Ok(found.context("expected a country code such as DE or US")?.iso.to_owned())
}

/// Tags as an object.
pub fn tag_map(tags: Vec<Tag>) -> BTreeMap<String, String> {
    tags.into_iter().map(|tag| (tag.key, tag.value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_moments_are_read_and_shown() {
        assert_eq!(duration_ms("90s"), Ok(90_000));
        assert_eq!(duration_ms("45d"), Ok(45 * 86_400_000));
        for bad in ["", "5", "m", "5 m", "-5m", "99999999999999999999d", "18446744073709551615d"] {
            assert!(duration_ms(bad).is_err(), "{bad}");
        }
        assert_eq!(moment_ms("1970-01-01T00:00:01Z"), Ok(1_000));
        assert_eq!(moment(1_000), "1970-01-01T00:00:01Z");
        assert_eq!(moment(0), "-");
        assert!(moment_ms("+1h").unwrap() > 1_700_000_000_000);
        assert!(moment_ms("tomorrow").is_err() && moment_ms("1969-01-01T00:00:00Z").is_err());
    }

    #[test]
    fn words_are_those_of_the_api() {
        assert_eq!(Type::of(Some(Type::TollFree)), i32::from(NumberType::TollFree));
        assert_eq!(Type::word(4), "toll-free");
        assert_eq!(Type::parse("toll_free"), Ok(4));
        assert!(Type::parse("pager").unwrap_err().contains("toll-free"));
        assert_eq!(State::word(i32::from(NumberState::PortedOut)), "ported-out");
        assert_eq!(State::of(None), 0);
        assert_eq!(tags(&[tag("a=b").unwrap(), tag("vip").unwrap()]), "a=b vip");
        assert!(tag("=x").is_err());
    }
}
