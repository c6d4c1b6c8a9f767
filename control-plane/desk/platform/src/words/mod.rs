//! Words of any script. Search, rules, the help centre, keywords and the bot all compare them through this module.
//!
//! The search index and the table `term` store hashes of folded words. A release that changes `fold`, `segments`
//! or `affixes` must raise the `VERSION` of both.

mod affixes;
mod fold;
mod segments;
mod token;
mod vietnamese;

pub use self::affixes::{stems, without_article};
pub use self::fold::{digit, fold};
pub use self::segments::{Class, Segment, is_unspaced, segments};
pub use self::token::{Token, begins_with, has_phrase, is_phrase, tokens};

/// Returns the [`Token::forms`] of each word. Unspaced scripts have pairs of characters in place of words.
fn read_forms(text: &str, is_index: bool) -> Vec<Vec<String>> {
    let is_run = |left: &Token, right: &Token| {
        left.is_unspaced && right.is_unspaced && left.bytes.end == right.bytes.start
    };
    let join = |run: &[Token]| vec![String::from_iter(run.iter().map(|it| it.folded.as_str()))];
    let mut words = Vec::new();
    for run in tokens(text).chunk_by(is_run) {
        if let [word] = run {
            words.push(word.forms().map(str::to_owned).collect());
        } else {
            words.extend(run.get(..1).filter(|_| is_index).map(join));
            words.extend(run.windows(2).map(join));
        }
    }
    words
}

/// Splits text into folded words, and unspaced scripts into pairs of characters. An index also has the first
/// character of such a run, which is a family name.
pub fn words(text: &str, is_index: bool) -> Vec<String> {
    read_forms(text, is_index).into_iter().filter_map(|forms| forms.into_iter().next()).collect()
}

/// Returns each of [`words`] together with what it may be without an attached article, preposition or pronoun.
pub fn word_forms(text: &str) -> Vec<Vec<String>> {
    read_forms(text, false)
}

/// Splits text into parts of at most `bytes_max`: at a paragraph, else a sentence, else a word.
pub fn split(text: &str, bytes_max: usize) -> Vec<&str> {
    const BREAKS: [&[&str]; 3] =
        [&["\n\n"], &["\n", ". ", "? ", "! ", "。", "？", "！", "؟ ", "। "], &[" ", "，"]];
    let mut parts = Vec::new();
    let mut rest = text.trim();
    while rest.len() > bytes_max {
        let (head, _) = rest.split_at(rest.floor_char_boundary(bytes_max.max(4)));
        let end = BREAKS.iter().find_map(|marks| {
            let ends = marks.iter().filter_map(|mark| Some(head.rfind(mark)? + mark.len()));
            ends.max().filter(|end| *end > bytes_max / 3)
        });
        let (part, tail) = rest.split_at(end.unwrap_or(head.len()));
        parts.push(part.trim_end());
        rest = tail.trim_start();
    }
    parts.extend(Some(rest).filter(|rest| !rest.is_empty()));
    parts
}

/// Returns one line of at most so many characters. It ends with an ellipsis if the text is longer.
pub fn excerpt(text: &str, chars_max: usize) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control());
    let spaced = words
        .filter(|word| !word.is_empty())
        .flat_map(|word| [' '].into_iter().chain(word.chars()));
    let mut rest = spaced.skip(1);
    let mut line = String::from_iter(rest.by_ref().take(chars_max));
    if rest.next().is_some() && line.pop().is_some() {
        line.push('…');
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_lose_case_and_accents_and_chinese_becomes_pairs() {
        assert_eq!(words("Zoë O'Neil-STRAßE", false), ["zoe", "oneil", "strasse"]);
        assert_eq!(words("王小明abc", true), ["王", "王小", "小明", "abc"]);
        assert_eq!(words("小明", false), ["小明"]);
    }

    #[test]
    fn a_phrase_is_found_in_the_spellings_of_its_language() {
        for (phrase, text) in [
            ("annulation", "Je demande l'annulation"),
            ("frais d'expédition", "FRAIS D’EXPEDITION"),
            ("ordine", "lo stato dell'ordine"),
            ("didn't", "It didnt come"),
            ("iphone", "iPhone'um bozuk"),
            ("kırık", "ÜRÜN KIRIK"),
            ("iptal", "İPTAL"),
            ("iptal*", "Siparişimin İPTALİNİ istiyorum"),
            ("kargo takip*", "kargo takip"),
            ("فاتور*", "أين وفاتورتي"),
            ("الطلب*", "أين طلبي"),
            ("lodz", "Łódź"),
            ("إلغاء", "اريد الغاء الطلب"),
            ("إلغاء", "تواصلت للإلغاء"),
            ("موظف", "حولني للموظف"),
            ("إلغاء الطلب", "وإلغاء طلب"),
            ("فاتورة", "بالفاتوره"),
            ("ביטול", "תודה על הביטול"),
            ("הזמנה", "מה קורה וּבַהזמנה"),
            ("pesanan", "Mana pesanannya?"),
            ("paket", "paketku hilang"),
            ("hủy đơn", "toi muon huy don"),
            ("huy don", "Tôi muốn hủy đơn"),
            ("hủy", "Tôi muốn HUỶ nó"),
            ("hủy", "toi muon huy\nNguyễn Văn Bình"),
            ("đổi trả", "đo\u{302}\u{309}i tra\u{309}"),
            ("não é isso", "não e isso"),
            ("très", "trés bien"),
            ("ยกเลิก", "ขอยกเลิกคำสั่งซื้อ"),
            ("คืนเงิน", "ขอคืน\u{200b}เงินค่ะ"),
            ("น้ำแข็ง", "น\u{e4d}\u{e49}าเเข็ง"),
            ("refund 24", "ＲＥＦＵＮＤ　２４"),
            ("キャンセル", "ｷｬﾝｾﾙしたい"),
            ("退", "我要退款"),
            ("환불", "환불을 원합니다"),
            ("फोन", "मेरा फ़ोन"),
        ] {
            assert!(has_phrase(&tokens(text), phrase), "{phrase} in {text}");
        }
    }

    #[test]
    fn another_word_is_not_taken_for_a_phrase() {
        for (phrase, text) in [
            ("can", "I can't"),
            ("cancel", "cancellation"),
            ("fund*", "refund"),
            ("화*", "환불"),
            ("da", "İstanbul'da"),
            ("hủy", "Tôi là Huy"),
            ("hủy", "Chào Huy"),
            ("bán", "bàn"),
            ("dừng", "đúng"),
            ("trả hàng", "Tôi muốn tra hàng"),
            ("tra cứu", "trả cứu"),
            ("ข้าว", "มีข่าวไหม"),
            ("ไม่", "ไม้"),
            ("ยก", "แยกส่ง"),
            ("คน", "ภาคนี้"),
            ("バグ", "ハク"),
            ("人工", "没有人。工作日再说"),
            ("masa", "ada masalah"),
            ("لا", "ولا"),
            ("?", "?"),
        ] {
            assert!(!has_phrase(&tokens(text), phrase), "{phrase} in {text}");
        }
    }

    #[test]
    fn long_text_is_split_at_the_largest_break_and_nothing_is_lost() {
        assert_eq!(split("One two. Three four five.", 16), ["One two.", "Three four five."]);
        assert_eq!(split("王小明王小明", 10), ["王小明", "王小明"]);
        assert_eq!(split(" \n", 10), [""; 0]);
    }
}
