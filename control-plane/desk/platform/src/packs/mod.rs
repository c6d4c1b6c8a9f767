//! Locale packs, which are built in and may be overridden, and market packs, which apply once they are stored.

pub mod calling;
pub mod commands;
pub mod greetings;
pub(crate) mod masking;
mod requests;

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::Deserialize;
use serde::de::IgnoredAny;

use self::calling::MarketRules;
use self::commands::CommandIndex;
use self::masking::{MaskingWords, Role};
use self::requests::RequestWords;
use crate::config::{parse_table, parse_toml, parse_with_defaults};
use crate::documents::{Document, DocumentDeleted, DocumentKind, DocumentStored, Draft};
use crate::error::{check_country, invalid};
use crate::health::Level;
use crate::language::{Text, primary, read_tag};
use crate::phrases::{Phrase, Token, replace, tokens};
use crate::store::Db;
use crate::{App, Desk, Timestamp, now};

pub const LOCALE: DocumentKind = DocumentKind("pack");
pub const MARKET: DocumentKind = DocumentKind("market");

/// Another instance, or a command, may have changed a pack.
const CACHE_LIFETIME: Duration = Duration::from_secs(2);

macro_rules! built_in {
    ($folder:literal: $($name:literal),*) => {
        &[$(($name, $crate::preset!($folder, "/", $name))),*]
    };
}

const LOCALES: &[(&str, &str)] = built_in!(
    "packs": "ar", "de", "en", "es", "es-MX", "fr", "hi", "id", "ja", "ms", "pt", "th", "vi", "zh"
);
const MARKETS: &[(&str, &str)] = built_in!(
    "markets": "AE", "AU", "BR", "CA", "DE", "ES", "FR", "GB", "ID", "IN", "JP", "MX", "MY", "SA",
    "SG", "TH", "US", "VN"
);

/// By name, the phrases of which the agent must use one.
pub type Required = BTreeMap<String, Vec<Phrase>>;

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LocalePack {
    greetings: BTreeMap<String, String>,
    /// What an agent may say to an upset customer, by form of address.
    empathy: BTreeMap<String, String>,
    triggers: Vec<Phrase>,
    code_triggers: Vec<Phrase>,
    identity_words: Vec<Phrase>,
    reference_words: Vec<Phrase>,
    linking_words: Vec<Phrase>,
    change_words: Vec<Phrase>,
    expiry_words: Vec<Phrase>,
    pub digit_words: Vec<Phrase>,
    pub two_digit_words: Vec<Phrase>,
    /// Each word, with what the engine mistakes it for.
    vocabulary: BTreeMap<Phrase, Vec<Phrase>>,
    required: Option<Required>,
    pub forbidden: Vec<Phrase>,
    /// Like the next two, a word list of 0.4.0 that nothing reads any more.
    #[serde(rename = "positive")]
    #[schemars(skip)]
    _positive: IgnoredAny,
    #[serde(rename = "negative")]
    #[schemars(skip)]
    _negative: IgnoredAny,
    #[serde(rename = "negations")]
    #[schemars(skip)]
    _negations: IgnoredAny,
    person_phrases: Vec<Phrase>,
    request_words: Vec<Phrase>,
    staff_words: Vec<Phrase>,
    filler_words: Vec<Phrase>,
    request_exceptions: Vec<Phrase>,
    cancel_phrases: Vec<Phrase>,
    repeat_phrases: Vec<Phrase>,
    goodbye_phrases: Vec<Phrase>,
    unhelpful_phrases: Vec<Phrase>,
    yes_words: Vec<Phrase>,
    no_words: Vec<Phrase>,
    more_words: Vec<Phrase>,
    thanks_phrases: Vec<Phrase>,
    greeting_phrases: Vec<Phrase>,
    salutation_words: Vec<Phrase>,
    backchannel_words: Vec<Phrase>,
    /// From zero to nine.
    pub digit_names: Vec<Phrase>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MarketPack {
    needs_legal_review: bool,
    pub recording_notice: Option<Text>,
    #[serde(default)]
    pub required: Required,
    #[serde(default)]
    pub retention: MarketRetention,
    #[serde(default)]
    pub calling: MarketRules,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MarketRetention {
    pub recordings_days: u32,
    pub transcripts_days: u32,
}

pub fn register(app: &mut App) {
    app.document(LOCALE, 100, check_locale);
    app.document(MARKET, 100, check_market);
    app.form::<LocalePack>("pack");
    app.form::<MarketPack>("market");
    LOCALES.iter().for_each(|(name, text)| app.preset(LOCALE, name, text));
    MARKETS.iter().for_each(|(name, text)| app.preset(MARKET, name, text));
    app.on::<DocumentStored>(expire_cache);
    app.on::<DocumentDeleted>(expire_cache);
    let fix = "have a lawyer read them, and then set needs_legal_review = false in Settings, Packs";
    app.check("market packs", Level::Warning, fix, |desk| Box::pin(check_reviews(desk)));
}

async fn expire_cache<E>(desk: &Desk, db: &mut Db, _: &E) -> Result<()> {
    let cache = desk.state::<Cache>();
    db.after_commit(move || cache.expire());
    Ok(())
}

fn parse_locale(name: &str, text: &str) -> Result<LocalePack> {
    let built_in = LOCALES.iter().find(|(own, _)| *own == name).map_or("", |(_, text)| text);
    parse_with_defaults(built_in, text)
}

async fn check_locale(_: &Desk, _: &mut Db, Draft { name, text, .. }: &Draft) -> Result<()> {
    let is_tag = read_tag(name).as_ref() == Some(name);
    ensure!(is_tag, invalid("name", "must be a language tag such as de or es-MX"));
    let pack = parse_locale(name, text)?;
    let is_complete = matches!(pack.digit_names.len(), 0 | 10);
    ensure!(is_complete, invalid("digit_names", "must have the ten names from zero to nine"));
    check_required(&pack.required.unwrap_or_default())
}

async fn check_market(_: &Desk, _: &mut Db, Draft { name, text, .. }: &Draft) -> Result<()> {
    check_country("name", name)?;
    let pack: MarketPack = parse_table(parse_toml(text)?)?;
    pack.calling.check().and(check_required(&pack.required))
}

fn check_required(required: &Required) -> Result<()> {
    let empty = required.iter().find(|(_, phrases)| phrases.is_empty());
    empty.map_or(Ok(()), |(name, _)| Err(invalid(&format!("required.{name}"), "needs a phrase")))
}

pub struct Packs {
    /// By tag, in lower case.
    locales: BTreeMap<String, LocalePack>,
    pub markets: BTreeMap<String, MarketPack>,
    pub(crate) masking_words: MaskingWords,
    commands: CommandIndex,
    request_words: RequestWords,
    /// From the workspace's settings. It is here because all that masks text has the packs.
    pub(crate) masks_ibans: bool,
    fingerprint: String,
}

fn index_masking_words(locales: &BTreeMap<String, LocalePack>) -> MaskingWords {
    let mut words = MaskingWords::default();
    for pack in locales.values() {
        words.add(&pack.triggers, Role::Trigger);
        words.add(&pack.code_triggers, Role::CodeTrigger);
        words.add(&pack.identity_words, Role::Identity);
        words.add(&pack.reference_words, Role::Reference);
        words.add(&pack.linking_words, Role::Link);
        words.add(&pack.change_words, Role::Change);
        words.add(&pack.expiry_words, Role::Expiry);
    }
    words
}

/// Reads the one key, because the module `settings` imports this one.
async fn read_mask_ibans(db: &mut Db) -> Result<bool> {
    let document = Document::find(db, DocumentKind("settings"), "workspace").await?;
    let table: toml::Table = parse_toml(document.as_ref().map_or("", |it| &it.text))?;
    Ok(table.get("mask_ibans").and_then(toml::Value::as_bool).unwrap_or_default())
}

#[derive(Default)]
struct Cache(Mutex<Option<(Option<Timestamp>, Arc<Packs>)>>);

impl Cache {
    fn lock(&self) -> std::sync::MutexGuard<'_, Option<(Option<Timestamp>, Arc<Packs>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn expire(&self) {
        self.lock().iter_mut().for_each(|(read_at, _)| *read_at = None);
    }

    fn fresh(&self) -> Option<Arc<Packs>> {
        let (read_at, packs) = self.lock().clone()?;
        (now().abs_diff(read_at?) < CACHE_LIFETIME).then_some(packs)
    }
}

impl Packs {
    pub fn parse(locales: &[Document], markets: &[Document]) -> Result<Self> {
        let built_in = LOCALES.iter().map(|(name, _)| (*name, ""));
        let stored = locales.iter().map(|it| (it.name.as_str(), it.text.as_str()));
        let locale = |(name, text): (&str, _)| Ok((name.to_lowercase(), parse_locale(name, text)?));
        let market = |it: &Document| Ok((it.name.clone(), parse_toml(&it.text)?));
        let parsed: BTreeMap<_, _> = built_in.chain(stored).map(locale).collect::<Result<_>>()?;
        Ok(Self {
            masking_words: index_masking_words(&parsed),
            commands: CommandIndex::new(parsed.values()),
            request_words: RequestWords::new(parsed.values()),
            masks_ibans: false,
            locales: parsed,
            markets: markets.iter().map(market).collect::<Result<_>>()?,
            fingerprint: locales.iter().chain(markets).map(Document::fingerprint).collect(),
        })
    }

    /// Needs a connection only now and then, so call it while none is held.
    pub async fn current(desk: &Desk) -> Result<Arc<Self>> {
        match desk.state::<Cache>().fresh() {
            Some(packs) => Ok(packs),
            None => Self::read(desk, &mut desk.store.read().await?).await,
        }
    }

    pub async fn current_in(desk: &Desk, db: &mut Db) -> Result<Arc<Self>> {
        match desk.state::<Cache>().fresh() {
            Some(packs) => Ok(packs),
            None => Self::read(desk, db).await,
        }
    }

    /// Needs no database.
    pub fn last_known(desk: &Desk) -> Result<Arc<Self>> {
        let known = desk.state::<Cache>().lock().clone();
        known.map_or_else(|| Self::parse(&[], &[]).map(Arc::new), |(_, packs)| Ok(packs))
    }

    /// Sees another instance's change at once.
    pub async fn read(desk: &Desk, db: &mut Db) -> Result<Arc<Self>> {
        let locales = Document::all(db, LOCALE).await?;
        let markets = Document::all(db, MARKET).await?;
        let masks_ibans = read_mask_ibans(db).await?;
        let fingerprint: String =
            locales.iter().chain(&markets).map(Document::fingerprint).collect();
        let known = desk.state::<Cache>().lock().clone().filter(|(_, known)| {
            known.fingerprint == fingerprint && known.masks_ibans == masks_ibans
        });
        let packs = match known {
            Some((_, packs)) => packs,
            None => Arc::new(Self { masks_ibans, ..Self::parse(&locales, &markets)? }),
        };
        *desk.state::<Cache>().lock() = Some((Some(now()), packs.clone()));
        Ok(packs)
    }

    /// Returns the triggers of all languages, because customers mix them.
    pub fn triggers(&self) -> impl Iterator<Item = &Phrase> {
        self.locales.values().flat_map(|pack| &pack.triggers)
    }

    /// Returns the rules for calls to a country, which are empty without its pack.
    pub fn calling(&self, country: &str) -> &MarketRules {
        static NONE: LazyLock<MarketRules> = LazyLock::new(MarketRules::default);
        self.markets.get(country).map_or(&NONE, |pack| &pack.calling)
    }

    pub fn locale(&self, tag: &str) -> Locale<'_> {
        let tag = tag.to_lowercase();
        let mut tags = vec![tag.as_str(), primary(&tag)];
        tags.dedup();
        let own = Vec::from_iter(tags.into_iter().filter_map(|tag| self.locales.get(tag)));
        Locale { own, english: self.locales.get("en").filter(|_| primary(&tag) != "en") }
    }
}

/// The packs of a tag such as `es-MX`: its own, then `es`, then `en`.
pub struct Locale<'a> {
    own: Vec<&'a LocalePack>,
    english: Option<&'a LocalePack>,
}

impl<'a> Locale<'a> {
    fn chain(&self) -> impl Iterator<Item = &'a LocalePack> {
        self.own.iter().copied().chain(self.english)
    }

    /// Returns a list of all the packs together.
    pub fn all(
        &self,
        list: fn(&'a LocalePack) -> &'a Vec<Phrase>,
    ) -> impl Iterator<Item = &'a Phrase> {
        self.chain().flat_map(list)
    }

    pub fn greeting(&self, register: &str) -> Option<&'a str> {
        self.own.iter().find_map(|pack| pack.greetings.get(register)).map(String::as_str)
    }

    pub fn empathy(&self, register: &str) -> Option<&'a str> {
        self.own.iter().find_map(|pack| pack.empathy.get(register)).map(String::as_str)
    }

    /// Nobody is held to English phrases in another language.
    pub fn required(&self) -> Required {
        self.own.iter().find_map(|pack| pack.required.clone()).unwrap_or_default()
    }

    pub fn find_forbidden(&self, text: &[Token]) -> Option<&'a Phrase> {
        self.all(|pack| &pack.forbidden).find(|phrase| phrase.is_in(text))
    }

    /// Returns the words to tell an engine of. Engines limit their length.
    pub fn hints(&self) -> Vec<String> {
        let mut bytes = 0;
        let words =
            self.chain().flat_map(|pack| pack.vocabulary.keys()).map(|word| word.text.clone());
        let fits = |word: &String| {
            bytes += word.len() + 2;
            bytes <= 600
        };
        words.take_while(fits).collect()
    }

    /// Applies the vocabulary, since many engines ignore hints.
    pub fn correct(&self, text: &str) -> String {
        let tokens = tokens(text);
        let mut places = Vec::new();
        for (word, mistakes) in self.chain().flat_map(|pack| &pack.vocabulary) {
            let found =
                mistakes.iter().chain([word]).flat_map(|phrase| phrase.locate_bare(&tokens));
            places.extend(found.map(|bytes| (bytes, word.text.as_str())));
        }
        replace(text, places)
    }
}

async fn check_reviews(desk: &Desk) -> Result<String> {
    let packs = Packs::current(desk).await?;
    let open = packs.markets.iter().filter(|(_, pack)| pack.needs_legal_review);
    let open = Vec::from_iter(open.map(|(name, _)| name.as_str()));
    ensure!(open.is_empty(), "{} apply without a legal review", open.join(", "));
    Ok(format!("{} apply", packs.markets.len()))
}
