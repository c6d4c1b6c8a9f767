//! Every field of a trunk by its key, to be read and written as text.

use super::Invalid;
use crate::control::{MediaEncryption, Transport, Trunk, TrunkProfile};

/// The options of one message of `profile.proto`.
pub struct Section {
    /// What their keys begin with.
    pub name: &'static str,
    /// What they are about.
    pub help: &'static str,
    /// In the order of the schema.
    pub settings: &'static [Setting],
}

/// One field of a trunk.
pub struct Setting {
    /// As users write it.
    pub key: &'static str,
    /// Meaning, default and limits.
    pub help: &'static str,
    slot: fn(&mut Trunk) -> Slot<'_>,
}

/// The place of a value in a trunk.
pub enum Slot<'a> {
    /// True or false.
    Flag(&'a mut bool),
    /// True unless it is set to false.
    OnByDefault(&'a mut Option<bool>),
    /// A whole number.
    Number(&'a mut u32),
    /// Any text.
    Text(&'a mut String),
    /// One of these; the first is the default.
    Choice(&'a mut i32, &'static [Choice]),
    /// A list of whole numbers.
    Numbers(&'a mut Vec<u32>),
    /// A list of texts.
    Texts(&'a mut Vec<String>),
}

/// One value of an enum.
pub struct Choice {
    /// As users write it.
    pub name: &'static str,
    /// What it means; may be empty.
    pub help: &'static str,
    number: i32,
}

include!(concat!(env!("OUT_DIR"), "/settings.rs"));

/// The option that holds a file, and is never sent.
const MANY_LINES: &str = "tls.roots";
/// The list whose entries are not parted by commas.
const WITH_COMMAS: &str = "headers.rules";

const TRANSPORTS: &[Choice] = &[
    Choice { name: "udp", number: Transport::Udp as i32, help: "" },
    Choice { name: "tcp", number: Transport::Tcp as i32, help: "" },
    Choice { name: "tls", number: Transport::Tls as i32, help: "" },
];

const ENCRYPTIONS: &[Choice] = &[
    Choice { name: "accepted", number: MediaEncryption::Unspecified as i32, help: "" },
    Choice { name: "offered", number: MediaEncryption::Offered as i32, help: "" },
    Choice { name: "required", number: MediaEncryption::Required as i32, help: "" },
];

/// The fields outside of the profile, named as in a trunk file.
pub static BASIC: &[Setting] = &[
    Setting {
        key: "pops",
        help: "POPs that connect to the peer, in order of preference; site:NAME for the members of a site.",
        slot: |t| Slot::Texts(&mut t.pop_ids),
    },
    Setting {
        key: "accepts",
        help: "Other POPs that the peer accepts when a call fails over; * for all. Default: any is tried.",
        slot: |t| Slot::Texts(&mut t.accepted_pop_ids),
    },
    Setting {
        key: "host",
        help: "Host to send INVITEs to. Without it, the trunk is inbound only.",
        slot: |t| Slot::Text(&mut t.host),
    },
    Setting {
        key: "port",
        help: "Default: from DNS for a host name, otherwise 5060, or 5061 for TLS.",
        slot: |t| Slot::Number(&mut t.port),
    },
    Setting {
        key: "transport",
        help: "Transport for SIP to the peer.",
        slot: |t| Slot::Choice(&mut t.transport, TRANSPORTS),
    },
    Setting {
        key: "sources",
        help: "Source addresses or CIDR blocks of its calls and media.",
        slot: |t| Slot::Texts(&mut t.sources),
    },
    Setting {
        key: "codecs",
        help: "Allowed codecs, in order of preference. Default: all.",
        slot: |t| Slot::Texts(&mut t.codecs),
    },
    Setting {
        key: "media_encryption",
        help: "SRTP policy, the same as --srtp.",
        slot: |t| Slot::Choice(&mut t.media_encryption, ENCRYPTIONS),
    },
    Setting {
        key: "low_bandwidth",
        help: "For a low-bandwidth link: Opus at 10 kb/s in long packets.",
        slot: |t| Slot::Flag(&mut t.low_bandwidth),
    },
    Setting {
        key: "noise_suppression",
        help: "Suppress noise in audio from the peer.",
        slot: |t| Slot::Flag(&mut t.noise_suppression),
    },
    Setting {
        key: "max_calls",
        help: "Concurrent calls per POP, or per site, whose members divide them. Default: no limit.",
        slot: |t| Slot::Number(&mut t.max_calls),
    },
    Setting {
        key: "default_region",
        help: "The country of its national numbers and short codes, such as DE.",
        slot: |t| Slot::Text(&mut t.default_region),
    },
    Setting {
        key: "outbound_auth.username",
        help: "User name for answering its challenges. `outbound_auth=` removes the account.",
        slot: |t| Slot::Text(&mut t.outbound_auth.get_or_insert_default().username),
    },
    Setting {
        key: "outbound_auth.password",
        help: "The password of that user.",
        slot: |t| Slot::Text(&mut t.outbound_auth.get_or_insert_default().password),
    },
    Setting {
        key: "inbound_auth.username",
        help: "Its INVITEs must authenticate as this user. `inbound_auth=` removes the account.",
        slot: |t| Slot::Text(&mut t.inbound_auth.get_or_insert_default().username),
    },
    Setting {
        key: "inbound_auth.password",
        help: "The password of that user.",
        slot: |t| Slot::Text(&mut t.inbound_auth.get_or_insert_default().password),
    },
    Setting {
        key: "inbound_auth.realm",
        help: "The realm of our challenges. Default: the name of the mesh.",
        slot: |t| Slot::Text(&mut t.inbound_auth.get_or_insert_default().realm),
    },
    Setting {
        key: "inbound_auth.algorithms",
        help: "Set MD5 for a peer that supports only MD5. Default: SHA-256,MD5.",
        slot: |t| Slot::Texts(&mut t.inbound_auth.get_or_insert_default().algorithms),
    },
];

/// The sections of a profile.
pub fn sections() -> &'static [Section] {
    SECTIONS
}

/// The fields of a profile.
pub fn options() -> impl Iterator<Item = &'static Setting> {
    SECTIONS.iter().flat_map(|section| section.settings)
}

/// All fields of a trunk but its id.
pub fn all() -> impl Iterator<Item = &'static Setting> {
    BASIC.iter().chain(options())
}

/// The setting of a key; the error names the key that is most like it.
pub fn find(key: &str) -> Result<&'static Setting, Invalid> {
    all().find(|setting| setting.key == key).ok_or_else(|| {
        // The one flag that is not named like its field.
        let meant = if key == "srtp" { "media_encryption" } else { key };
        let distance = |known: &str| {
            let field = known.rsplit('.').next().unwrap_or(known);
            strsim::osa_distance(meant, known).min(strsim::osa_distance(meant, field))
        };
        let nearest = all().map(|setting| setting.key).min_by_key(|known| distance(known));
        let fix = match nearest.filter(|known| distance(known) <= key.len() / 3) {
            Some(known) => format!("did you mean {known}?"),
            None => "`meshctl trunks options` lists them".to_owned(),
        };
        Invalid::new(key, format!("is no setting of a trunk: {fix}"))
    })
}

/// Applies `KEY=VALUE`, or `KEY=` for the default. Lists have commas between their entries;
/// `KEY+=ENTRY` adds one, which may hold commas, and `KEY-=ENTRY` takes one out.
pub fn set(trunk: &mut Trunk, assignment: &str) -> Result<(), Invalid> {
    let Some((key, value)) = assignment.split_once('=') else {
        return Err(Invalid::new(assignment, "has no value: write KEY=VALUE"));
    };
    match (key, value) {
        ("inbound_auth", "") => trunk.inbound_auth = None,
        ("outbound_auth", "") => trunk.outbound_auth = None,
        ("inbound_auth" | "outbound_auth", _) => {
            let fix = format!("has parts: set {key}.username and {key}.password");
            return Err(Invalid::new(key, fix));
        }
        _ => {
            let setting = find(key.strip_suffix(['+', '-']).unwrap_or(key))?;
            let done = match (setting.slot(trunk), key.chars().last()) {
                (slot, Some('+')) => slot.add(value),
                (slot, Some('-')) => slot.remove(value),
                (Slot::Texts(rules), _) if key == WITH_COMMAS && !value.is_empty() => {
                    *rules = vec![value.to_owned()];
                    Ok(())
                }
                (slot, _) => slot.assign(value),
            };
            prune(trunk);
            done.map_err(|message| Invalid::new(setting.key, message))?;
        }
    }
    Ok(())
}

/// Takes out the parts that hold nothing but defaults.
fn prune(trunk: &mut Trunk) {
    trunk.profile.iter_mut().for_each(prune_sections);
    drop_default(&mut trunk.profile);
    drop_default(&mut trunk.inbound_auth);
    drop_default(&mut trunk.outbound_auth);
}

fn drop_default<T: Default + PartialEq>(part: &mut Option<T>) {
    part.take_if(|part| *part == T::default());
}

/// What holds for all options: enums have known values, and no text could break a SIP header.
pub(super) fn check(trunk: &Trunk) -> Result<(), Invalid> {
    let mut trunk = trunk.clone();
    for setting in options() {
        let message = match setting.slot(&mut trunk) {
            Slot::Choice(number, choices) if choices.iter().all(|c| c.number != *number) => {
                format!("is {number}: write {}", names(choices))
            }
            slot if setting.key != MANY_LINES && slot.text().contains(char::is_control) => {
                "has a control character: write it in one line".to_owned()
            }
            _ => continue,
        };
        return Err(Invalid::new(setting.key, message));
    }
    Ok(())
}

impl Setting {
    /// Its place. The parts of the trunk on the way to it are made if they are absent.
    pub fn slot<'a>(&self, trunk: &'a mut Trunk) -> Slot<'a> {
        (self.slot)(trunk)
    }
}

impl Slot<'_> {
    /// Whether nothing was set.
    pub fn is_default(&self) -> bool {
        match self {
            Self::Flag(flag) => !**flag,
            Self::OnByDefault(flag) => flag.unwrap_or(true),
            Self::Number(number) => **number == 0,
            Self::Text(text) => text.is_empty(),
            Self::Choice(number, _) => **number == 0,
            Self::Numbers(list) => list.is_empty(),
            Self::Texts(list) => list.is_empty(),
        }
    }

    /// The value as users write it.
    pub fn text(&self) -> String {
        match self {
            Self::Flag(flag) => flag.to_string(),
            Self::OnByDefault(flag) => flag.unwrap_or(true).to_string(),
            Self::Number(number) => number.to_string(),
            Self::Text(text) => String::clone(text),
            Self::Choice(number, choices) => {
                let choice = choices.iter().find(|c| **number == 0 || c.number == **number);
                choice.map_or_else(|| number.to_string(), |choice| choice.name.to_owned())
            }
            Self::Numbers(list) => list.iter().map(u32::to_string).collect::<Vec<_>>().join(","),
            Self::Texts(list) => list.join(","),
        }
    }

    fn assign(self, value: &str) -> Result<(), String> {
        let entries = value.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        match self {
            Self::Flag(place) => *place = flag(value)?.unwrap_or(false),
            Self::OnByDefault(place) => *place = flag(value)?.filter(|is_on| !is_on),
            Self::Number(place) => *place = if value.is_empty() { 0 } else { number(value)? },
            Self::Text(text) => *text = value.to_owned(),
            Self::Choice(place, choices) => {
                let name = value.to_lowercase().replace('-', "_");
                let choice = choices.iter().find(|c| name.is_empty() || c.name == name);
                let wrong = || format!("is {value:?}: write {}", names(choices));
                *place = choice.ok_or_else(wrong)?.number;
            }
            Self::Numbers(list) => *list = entries.map(number).collect::<Result<_, _>>()?,
            Self::Texts(list) => *list = entries.map(str::to_owned).collect(),
        }
        Ok(())
    }

    fn add(self, entry: &str) -> Result<(), String> {
        fn add<T: PartialEq>(list: &mut Vec<T>, entry: T) {
            if !list.contains(&entry) {
                list.push(entry);
            }
        }
        match self {
            Self::Numbers(list) => add(list, number(entry)?),
            Self::Texts(list) => add(list, entry.to_owned()),
            _ => return Err(NO_LIST.to_owned()),
        }
        Ok(())
    }

    fn remove(self, entry: &str) -> Result<(), String> {
        let missing = format!("has no entry {entry:?}: it is {:?}", self.text());
        let removed = match self {
            Self::Numbers(list) => list.extract_if(.., |had| entry.parse() == Ok(*had)).count(),
            Self::Texts(list) => list.extract_if(.., |had| had.as_str() == entry).count(),
            _ => return Err(NO_LIST.to_owned()),
        };
        if removed == 0 { Err(missing) } else { Ok(()) }
    }
}

const NO_LIST: &str = "is no list: give it one value";

fn flag(text: &str) -> Result<Option<bool>, String> {
    match text {
        "true" | "yes" | "on" => Ok(Some(true)),
        "false" | "no" | "off" => Ok(Some(false)),
        "" => Ok(None),
        _ => Err(format!("is {text:?}: write true or false")),
    }
}

fn number(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| format!("is {text:?}: write a whole number, without a unit"))
}

fn names(choices: &[Choice]) -> String {
    let names: Vec<_> = choices.iter().map(|choice| choice.name).collect();
    format!("one of {}", names.join(", "))
}
