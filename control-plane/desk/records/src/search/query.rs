//! What a user has typed, and where a text matches it. Quotation marks are the only syntax.

use std::ops::Range;

use desk_platform::words::{digit, fold, without_article};
use schemars::JsonSchema;
use serde::Serialize;

use super::filter::{Filter, Probes};
use super::source::{Part, Text};
use super::words::{Class, SUFFIX_DIGITS_MIN, Word, Words, stems_of};

const QUOTATION_MARKS: [char; 8] = ['"', '“', '”', '„', '«', '»', '「', '」'];
/// A number this long is read as a whole one, whose leading zeros are a dialling prefix.
const NATIONAL_DIGITS_MIN: usize = 7;
const CHARS_BEFORE_MATCH: usize = 50;
const EXCERPT_CHARS: usize = 200;

/// A bit for each term of a query.
type TermSet = u128;

/// Words that must be adjacent: a quoted phrase, a code, unspaced text, or just one word.
struct Term {
    words: Words,
    is_quoted: bool,
}

impl Term {
    fn matches_word(&self, index: usize, text: &Words, word: &Word, part: Part) -> bool {
        let Some(own) = self.words.all.get(index) else { return false };
        let wanted = self.words.folded(own);
        let found = text.folded(word);
        let is_open = !self.is_quoted && index + 1 == self.words.all.len();
        match own.class {
            Class::Unspaced if index > 0 && word.follows_punctuation => {
                own.follows_punctuation && found == wanted
            }
            Class::Letters if is_open && found.starts_with(wanted) => {
                found == wanted || part.is_name() || self.words.is_long(own)
            }
            Class::Letters => {
                let is_prefix = is_open && self.words.is_long(own);
                let is_wanted =
                    |stem: &&str| *stem == wanted || (is_prefix && stem.starts_with(wanted));
                found == wanted || stems_of(found).iter().any(is_wanted)
            }
            Class::Digits if part == Part::Phone && wanted.len() >= SUFFIX_DIGITS_MIN => {
                found.ends_with(wanted)
            }
            _ => found == wanted,
        }
    }

    /// Returns the words at the start of `rest` that are this term in other groups.
    fn find_regrouped<'a>(&self, text: &Words, rest: &'a [Word]) -> Option<&'a [Word]> {
        let wanted = self.words.joined(&self.words.all);
        let runs = (1..=rest.len()).filter_map(|count| rest.get(..count));
        runs.take_while(|run| {
            let is_grouped = run.len() == 1 || run.last().is_some_and(|last| last.is_next_group);
            is_grouped && wanted.starts_with(text.joined(run))
        })
        .find(|run| text.joined(run) == wanted)
    }

    /// Returns the bytes of each occurrence.
    fn locate(&self, text: &Words, part: Part) -> impl Iterator<Item = Range<usize>> {
        let has_long_number = self.words.long_numbers().next().is_some();
        (0..text.all.len()).filter_map(move |at| {
            let rest = text.all.get(at..)?;
            let same = rest.get(..self.words.all.len()).filter(|run| {
                let mut words = run.iter().enumerate();
                words.all(|(index, word)| self.matches_word(index, text, word, part))
            });
            let run =
                same.or_else(|| has_long_number.then(|| self.find_regrouped(text, rest))?)?;
            Some(run.first()?.bytes.start..run.last()?.bytes.end)
        })
    }
}

/// A way to read the query. All its terms must match.
struct Reading {
    terms: TermSet,
    tokens: Vec<Probes>,
}

#[derive(Default)]
pub(super) struct Query {
    terms: Vec<Term>,
    readings: Vec<Reading>,
}

/// Returns the digits of a telephone number that is typed in groups or with a dialling prefix.
fn read_number(text: &str) -> Option<String> {
    let signs = text.chars().filter(|c| !c.is_whitespace() && !"+-./()".contains(*c));
    let digits: String = signs.map(|c| char::from_digit(digit(c)?, 10)).collect::<Option<_>>()?;
    let national = digits.trim_start_matches('0');
    let number = if national.len() >= NATIONAL_DIGITS_MIN { national } else { &digits };
    (number.len() >= SUFFIX_DIGITS_MIN && number != text).then(|| number.to_owned())
}

/// Returns a query whose numbers and codes are not grouped, and whose words have no article, if that is another one.
fn simplify(text: &str) -> Option<String> {
    let has_digit = |word: &str| word.contains(|c| digit(c).is_some());
    let words = Vec::from_iter(text.split_whitespace());
    let codes = words.chunk_by(|left, right| has_digit(left) && has_digit(right));
    let simple = codes.flat_map(|groups| {
        let code = fold(&groups.concat()).replace(|c: char| !c.is_alphanumeric(), "");
        let is_long = Words::new(&code).long_numbers().next().is_some();
        if is_long { vec![code] } else { groups.iter().map(|word| drop_article(word)).collect() }
    });
    let simple = Vec::from_iter(simple);
    (simple != words && !text.contains(QUOTATION_MARKS)).then(|| simple.join(" "))
}

fn drop_article(word: &str) -> String {
    let folded = fold(word);
    Some(without_article(&folded)).filter(|bare| *bare != folded).unwrap_or(word).to_owned()
}

impl Query {
    pub(super) fn new(text: &str) -> Self {
        let mut query = Self::default();
        let readings = [Some(text.to_owned()), read_number(text), simplify(text)];
        readings.into_iter().flatten().for_each(|text| query.add_reading(&text));
        query
    }

    /// The first always fits, because a query has at most 200 characters.
    fn add_reading(&mut self, text: &str) {
        let parts = text.split(QUOTATION_MARKS).zip([false, true].into_iter().cycle());
        let terms = parts.flat_map(|(part, is_quoted)| {
            let terms = part.split(move |c: char| !is_quoted && c.is_whitespace());
            terms.map(move |term| Term { words: Words::new(term), is_quoted })
        });
        let terms = Vec::from_iter(terms.filter(|term| !term.words.all.is_empty()));
        if terms.is_empty() || self.terms.len() + terms.len() > TermSet::BITS as usize {
            return;
        }
        let mut reading = Reading { terms: 0, tokens: Vec::new() };
        for term in terms {
            reading.terms |= 1 << self.terms.len();
            term.words.query_tokens(|token| reading.tokens.push(Probes::new(token)));
            self.terms.push(term);
        }
        self.readings.push(reading);
    }

    pub(super) fn may_match(&self, filter: &Filter) -> bool {
        self.readings.iter().any(|it| it.tokens.iter().all(|token| filter.contains(token)))
    }
}

/// What the texts of one record have matched so far.
#[derive(Default)]
pub(super) struct Evidence {
    terms: TermSet,
    /// Of the first text with the most terms, and their number.
    best: Option<(u32, Excerpt)>,
}

impl Evidence {
    pub(super) fn add(&mut self, query: &Query, text: &Text) {
        let words = Words::new(&text.text);
        let mut terms: TermSet = 0;
        let mut places = Vec::new();
        for (index, term) in query.terms.iter().enumerate() {
            for place in term.locate(&words, text.part).take(EXCERPT_CHARS) {
                terms |= 1 << index;
                places.push(place);
            }
        }
        self.terms |= terms;
        if terms.count_ones() > self.best.as_ref().map_or(0, |(count, _)| *count) {
            self.best = Some((terms.count_ones(), Excerpt::cut(text, &places)));
        }
    }

    /// Returns an excerpt if the record matches.
    pub(super) fn finish(self, query: &Query) -> Option<Excerpt> {
        let is_match = query.readings.iter().any(|it| self.terms & it.terms == it.terms);
        self.best.filter(|_| is_match).map(|(_, excerpt)| excerpt)
    }
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "SearchExcerpt")]
pub struct Excerpt {
    /// What it was cut from.
    part: Part,
    /// Together they are one line of plain text.
    pieces: Vec<Piece>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "SearchPiece")]
struct Piece {
    text: String,
    is_match: bool,
}

/// Returns where an excerpt begins: a few words before its first match.
fn find_start(before: &str) -> usize {
    let Some((start, _)) = before.char_indices().nth_back(CHARS_BEFORE_MATCH) else { return 0 };
    let space = before.get(start..).and_then(|rest| rest.find(char::is_whitespace));
    start + space.unwrap_or(0)
}

impl Excerpt {
    fn cut(Text { part, text, .. }: &Text, places: &[Range<usize>]) -> Self {
        let first = places.iter().map(|place| place.start).min().unwrap_or(0);
        let start = find_start(text.get(..first).unwrap_or_default());
        let mut excerpt = Self { part: *part, pieces: Vec::new() };
        if start > 0 {
            excerpt.push('…', false);
        }
        let mut is_after_space = start == 0;
        let chars = text.trim_end().get(start..).unwrap_or_default().char_indices();
        let mut chars = chars.filter_map(|(at, c)| {
            let is_space = c.is_whitespace() || c.is_control();
            let is_repeated = std::mem::replace(&mut is_after_space, is_space) && is_space;
            (!is_repeated).then_some((start + at, if is_space { ' ' } else { c }))
        });
        for (at, c) in chars.by_ref().take(EXCERPT_CHARS) {
            excerpt.push(c, places.iter().any(|place| place.contains(&at)));
        }
        if chars.next().is_some() {
            excerpt.push('…', false);
        }
        excerpt
    }

    fn push(&mut self, c: char, is_match: bool) {
        match self.pieces.last_mut().filter(|last| last.is_match == is_match) {
            Some(last) => last.text.push(c),
            None => self.pieces.push(Piece { text: c.into(), is_match }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::filter::Builder;
    use super::*;

    /// Returns the excerpt with its matches in brackets. The filter must admit whatever is confirmed.
    fn search(query: &str, part: Part, text: &str) -> Option<String> {
        let query = Query::new(query);
        let mut evidence = Evidence::default();
        evidence.add(&query, &Text::new(part, text));
        let pieces = evidence.finish(&query)?.pieces.into_iter();
        let mut builder = Builder::Collecting(Vec::new());
        Words::new(text).stored_tokens(part, |token| builder.add(token));
        assert!(query.may_match(&builder.finish()), "{text}");
        Some(
            pieces.map(|it| if it.is_match { format!("[{}]", it.text) } else { it.text }).collect(),
        )
    }

    #[test]
    fn words_are_found_in_every_script() {
        for (query, marked) in [
            ("refund", "It was [Refunded]."),
            ("late PARCEL", "The [parcel] is [late]"),
            ("\"is late\"", "It [is late]"),
            ("EX-10400", "Order [ex10400]"),
            ("10400", "Order EX-[10400]"),
            ("strasse zoe", "[Zoë], [Straße] 1"),
            ("ordinateur", "l'[ordinateur]"),
            ("lodz soren", "[Søren] in [Łódź]"),
            ("ΟΔΟΣ", "[οδός]"),
            ("возврат", "[Возврата] нет"),
            ("退款", "我要申请[退款]吗"),
            ("款", "退[款]"),
            ("キャンセル", "注文を[ｷｬﾝｾﾙ]したい"),
            ("バグ", "[ハ\u{3099}ク\u{3099}]です"),
            ("환불", "[환불]을 원합니다"),
            ("คืนเงิน", "ขอ[คืนเงิน]ได้ไหม"),
            ("क्षमा", "मुझे [क्षमा] करें"),
            ("استرداد 123", "[اِسْتِرْدَاد] [١٢٣]"),
            ("<b>", "<[b]>bold"),
            ("فاطمه مصطفي", "[فاطمة] [مصطفى]"),
            ("طلب", "أين [الطلب]"),
            ("الفاتورة", "أريد [فاتورة]"),
            ("\"طلب 12\"", "[بالطلب 12]"),
            ("משלוח", "איפה [המשלוח]"),
            ("pesanannya", "[Pesanan] saya"),
            ("doi tra", "[Đổi] [trả]"),
            ("DE89370400440532013000", "IBAN [DE89 3704 0044 0532 0130 00] 2 times"),
            ("parcel 1Z99 9AA1 0123 4567 84", "[Parcel] [1Z 999 AA1 01 2345 6784]"),
            ("9400-1000-2233", "No. [940010002233]"),
            ("481 516 2342", "[4815-162-342]"),
        ] {
            let text = marked.replace(['[', ']'], "");
            assert_eq!(search(query, Part::Message, &text).as_deref(), Some(marked), "{query}");
        }
    }

    #[test]
    fn parts_of_words_and_words_that_are_apart_are_not_found() {
        for (query, text) in [
            ("ref", "refund"),
            ("fund", "refund"),
            ("refunds", "refunded"),
            ("\"refund\"", "refunded"),
            ("late parcel", "The parcel"),
            ("\"parcel late\"", "The parcel is late"),
            ("EX-10400", "EX-7 and 10400"),
            ("1040", "10400"),
            ("12345678", "1234, 5678"),
            ("1234567", "1234 5678"),
            ("ข้าว", "ข่าว"),
            ("退款", "退货。款式"),
            ("退款", "不退。款式"),
            ("षमा", "क्षमा"),
            ("% _ * \"\"", "% _ *"),
        ] {
            assert_eq!(search(query, Part::Message, text), None, "{query}");
        }
    }

    #[test]
    fn names_are_found_by_their_beginning_and_numbers_by_their_end() {
        assert_eq!(search("Anna Bec", Part::Name, "Anna Becker").unwrap(), "[Anna] [Becker]");
        for query in ["0901", "250901", "2312 50901", "(030) 2312-50901", "0049 30 231250901"] {
            assert!(search(query, Part::Phone, "+4930231250901").is_some(), "{query}");
        }
        for query in ["901", "4930"] {
            assert_eq!(search(query, Part::Phone, "+4930231250901"), None, "{query}");
        }
    }

    #[test]
    fn an_excerpt_is_one_short_line_around_the_first_match() {
        let text = format!("{}\n\n needle\t{}", "hay ".repeat(100), "草".repeat(500));
        let excerpt = search("needle", Part::Message, &text).unwrap();
        assert!(excerpt.starts_with("… hay") && excerpt.ends_with("草…"), "{excerpt}");
        assert!(excerpt.contains("hay [needle] 草"), "{excerpt}");
        assert_eq!(excerpt.chars().count(), EXCERPT_CHARS + "…[]…".chars().count());
    }
}
