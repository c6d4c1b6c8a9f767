//! Reads the answer to the question for a rating. It is a score only if all its words are known, so that
//! "2 items are missing" reaches an agent. The words other than English are model-written.

use std::ops::{Range, RangeInclusive};
use std::sync::LazyLock;

use desk_platform::packs::Packs;
use desk_platform::packs::commands::Command;
use desk_platform::phrases::replace;
use desk_platform::words::{Token, begins_with, digit, fold, has_phrase, segments, tokens};

pub(super) const SCORES: RangeInclusive<i64> = 1..=5;
const TEXT_BYTES_MAX: usize = 200;
const TOKENS_MAX: usize = 24;
const STARS: [char; 3] = ['⭐', '★', '🌟'];
/// Of a question, an amount or a reference.
const OTHER_SIGNS: &str = "?？؟¿%％#$€£¥￥₹฿₫";
/// Right before a number, as in "not 5 stars".
const NEGATIONS: [&str; 10] =
    ["not", "nicht", "pas", "不", "不给", "不給", "tidak", "không", "ไม่", "ไม่ให้"];

// In all lists, a hyphen joins the words of a phrase.
/// As in "4 out of 5".
const OUT_OF: &str = "of von de sobre sur em من على dari daripada per trên เต็ม จาก";
/// As in "5点満点中4点".
const OUT_OF_REVERSED: &str = "満点 中 में-से";
const UNITS: &str = "star stars point points stern sterne sternen punkt punkte punkten estrella estrellas punto puntos \
    étoile étoiles estrela estrelas ponto pontos نجمة نجمات نجوم نقاط स्टार सितारे सितारा अंक 星 つ星 点 颗星 顆星 分 \
    bintang poin markah sao điểm ดาว คะแนน";
/// From one to five. They count only beside a unit, because most are also words of another language.
const NUMBERS: [&str; 5] = [
    "one ein einen una un une uma واحدة एक 一 satu một หนึ่ง",
    "two zwei dos deux duas dois दो 二 两 兩 dua hai สอง",
    "three drei tres trois três ثلاث ثلاثة तीन 三 tiga ba สาม",
    "four vier cuatro quatre quatro أربع أربعة चार 四 empat bốn สี่",
    "five fünf cinco cinq خمس خمسة पांच 五 lima năm ห้า",
];
/// "I give", "very good", "not satisfied" and particles of courtesy.
const REMARKS: &str = "i id ill would give you it is its a my rate rating score out full definitely and for the your \
    for-the-help for-your-help service support very really not at-all good great excellent perfect amazing awesome super top nice fine ok \
    okay happy helpful fast quick friendly brilliant fantastic wonderful outstanding job experience from-me \
    would-recommend satisfied dissatisfied neutral average poor bad terrible awful \
    ich gebe eine glatte note volle und für die hilfe sehr nicht gar gut prima toll perfekt zufrieden unzufrieden schlecht \
    le les te doy un nota y por la ayuda muy no-satisfecho bien bueno buena buen excelente perfecto satisfecho satisfecha \
    insatisfecho insatisfecha regular mal malo mala pésimo servicio atención \
    je donne mets vous et pour laide très pas bon parfait satisfait satisfaite insatisfait moyen mauvais \
    eu dou um e pela ajuda muito bom boa ótimo ótima perfeito satisfeito satisfeita insatisfeito ruim péssimo atendimento \
    تقييمي التقييم أعطيكم أعطيك ممتاز ممتازة رائع جيد جدا جزيلا غير راض راضي سيء سيئة خدمة \
    मेरी रेटिंग बहुत अच्छा अच्छी बढ़िया खराब संतुष्ट सेवा है जी \
    我 给 給 你 您 们 們 打 评 評 好 很 非常 太 了 不 满意 滿意 满分 滿分 一般 差 棒 赞 讚 不错 不錯 服务 服務 吧 啊 哦 \
    評価 は で です つ とても 大変 満足 不満 普通 最高 \
    saya aku kasih beri bagi nilai sangat tidak kurang puas hati bagus baik mantap terbaik buruk pelayanan ya kak deh \
    tôi mình em cho chấm đánh-giá rất không hài-lòng tốt tuyệt tuyệt-vời tệ dịch-vụ ạ nhé nha luôn shop \
    ให้ เลย ดี มาก เยี่ยม ไม่ พอใจ แย่ บริการ ครับ คับ ค่ะ คะ ค่า จ้า นะ ๆ";

static KNOWN: LazyLock<Vec<Vec<Token>>> = LazyLock::new(|| {
    let lists = [OUT_OF, OUT_OF_REVERSED, UNITS, REMARKS].into_iter();
    lists.flat_map(str::split_whitespace).map(tokens).collect()
});

fn has_one_of(text: &str, list: &str) -> bool {
    let said = tokens(text);
    list.split_whitespace().any(|phrase| has_phrase(&said, phrase))
}

pub(super) fn is_thanks(packs: &Packs, text: &str) -> bool {
    let said = packs.read_commands(text);
    said.is(Command::Thanks) || (said.has(Command::Thanks) && said.is(Command::Goodbye))
}

/// Returns whether a text consists of known phrases, thanks and goodbyes.
fn is_remark(packs: &Packs, text: &str) -> bool {
    let said = tokens(text);
    let mut ends = vec![0];
    for (start, first) in said.iter().enumerate().filter(|_| said.len() <= TOKENS_MAX) {
        let Some(rest) = said.get(start..).filter(|_| ends.contains(&start)) else { continue };
        ends.extend(KNOWN.iter().filter(|it| begins_with(rest, it)).map(|it| start + it.len()));
        let is_courtesy = |last: &Token| {
            let words = &text[first.bytes.start..last.bytes.end];
            is_thanks(packs, words) || packs.read_commands(words).is(Command::Goodbye)
        };
        ends.extend(
            (start + 1..).zip(rest).filter(|(_, last)| is_courtesy(last)).map(|(end, _)| end),
        );
    }
    ends.contains(&said.len())
}

/// Returns the value and the bytes of each number of one digit, in any script.
fn find_numbers(text: &str) -> Vec<(i64, Range<usize>)> {
    let read = |bytes: Range<usize>| {
        let digit = Some(fold(&text[bytes.clone()])).filter(|digits| digits.len() == 1)?;
        Some((digit.parse().ok()?, bytes))
    };
    segments(text).into_iter().filter_map(|segment| read(segment.bytes)).collect()
}

/// Reads "five stars", and returns it like [`find_numbers`].
fn find_number_word(text: &str) -> Option<(i64, Range<usize>)> {
    let said = Some(tokens(text)).filter(|_| has_one_of(text, UNITS))?;
    (0..said.len()).filter_map(|at| said.get(at..)).find_map(|rest| {
        SCORES.zip(NUMBERS).find_map(|(value, names)| {
            let name = names.split(' ').map(tokens).find(|name| begins_with(rest, name))?;
            Some((value, rest.first()?.bytes.start..rest.get(name.len() - 1)?.bytes.end))
        })
    })
}

/// Reads "4/5", "4 out of 5" and "4.0".
fn read_pair(first: i64, between: &str, second: i64) -> Option<i64> {
    let is_out_of = between.contains(['/', '／', '\\']) || has_one_of(between, OUT_OF);
    match (first, second) {
        (score, 5) if is_out_of => Some(score),
        (5, score) if has_one_of(between, OUT_OF_REVERSED) => Some(score),
        (score, 0) if [".", ","].contains(&between) => Some(score),
        _ => None,
    }
}

pub(super) fn read(packs: &Packs, text: &str, language: &str) -> Option<i64> {
    let text = text.trim();
    if text.len() > TEXT_BYTES_MAX
        || text.starts_with('-')
        || text.contains(|c: char| OTHER_SIGNS.contains(c))
    {
        return None;
    }
    let mut numbers = find_numbers(text);
    if numbers.is_empty() {
        numbers.extend(find_number_word(text));
    }
    let before = numbers.first().map(|(_, bytes)| text[..bytes.start].trim_end().to_lowercase());
    if before.is_some_and(|before| NEGATIONS.iter().any(|it| before.ends_with(it))) {
        return None;
    }
    let score = match numbers.as_slice() {
        [] if text.contains(STARS) => text.matches(STARS).count().try_into().ok()?,
        [] if text.contains(|c| digit(c).is_some()) => return None,
        [] => {
            return packs
                .join_spelled(text, language)
                .parse()
                .ok()
                .filter(|it| SCORES.contains(it));
        }
        [(score, _)] => *score,
        [(first, left), (second, right)] => {
            read_pair(*first, &text[left.end..right.start], *second)?
        }
        _ => return None,
    };
    let words = replace(text, numbers.into_iter().map(|(_, bytes)| (bytes, " ")).collect());
    (SCORES.contains(&score) && is_remark(packs, &words)).then_some(score)
}
