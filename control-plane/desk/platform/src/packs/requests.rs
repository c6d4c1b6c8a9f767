//! Finds a request for a person that is put together from a verb and a noun, as in "chat with your staff".

use std::collections::HashMap;

use super::LocalePack;
use crate::phrases::{Phrase, Token};

const CLAUSE_ENDS: [char; 5] = [',', '.', '!', '?', ';'];

/// Of two phrases that are equally long, the later role wins. The pack `en` explains each.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Filler,
    Request,
    Staff,
    Exception,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum PersonRequest {
    Stated,
    /// The message has a noun and only fillers, as "any staff there?" has.
    Implied,
}

/// The phrases of all packs, by their first word.
#[derive(Default)]
pub(super) struct RequestWords(HashMap<String, Vec<(Phrase, Role)>>);

impl RequestWords {
    pub(super) fn new<'a>(packs: impl Iterator<Item = &'a LocalePack>) -> Self {
        let mut index = Self::default();
        for pack in packs {
            for (list, role) in [
                (&pack.filler_words, Role::Filler),
                (&pack.request_words, Role::Request),
                (&pack.staff_words, Role::Staff),
                (&pack.request_exceptions, Role::Exception),
            ] {
                for phrase in list {
                    let first = phrase.first_word().to_owned();
                    index.0.entry(first).or_default().push((phrase.clone(), role));
                }
            }
        }
        index
    }

    /// Returns the longest phrase at the start, as its number of tokens and its role.
    fn read(&self, tokens: &[Token]) -> Option<(usize, Role)> {
        let phrases = tokens.first()?.forms().filter_map(|form| self.0.get(form)).flatten();
        let found = phrases.filter(|(phrase, _)| phrase.begins(tokens));
        found.map(|(phrase, role)| (phrase.word_count(), *role)).max()
    }

    pub(super) fn find(&self, text: &str, mut rest: &[Token]) -> Option<PersonRequest> {
        // The first verb or exception since the last unknown word or punctuation mark.
        let mut lead = None;
        let mut has_staff = false;
        let mut has_other_words = false;
        while !rest.is_empty() {
            let (count, role) = self.read(rest).unzip();
            match role {
                Some(Role::Staff) if lead == Some(Role::Request) => {
                    return Some(PersonRequest::Stated);
                }
                Some(Role::Staff) => has_staff = true,
                Some(Role::Request) => lead = lead.or(role),
                Some(Role::Filler) => {}
                Some(Role::Exception) | None => {
                    lead = role;
                    has_other_words = true;
                }
            }
            let (read, later) = rest.split_at_checked(count.unwrap_or(1))?;
            let end = later.first().map_or(text.len(), |next| next.bytes.start);
            if text.get(read.last()?.bytes.end..end)?.contains(CLAUSE_ENDS) {
                lead = None;
            }
            rest = later;
        }
        (has_staff && !has_other_words).then_some(PersonRequest::Implied)
    }
}

/// The sentences are model-written.
#[cfg(test)]
mod tests {
    use crate::packs::Packs;
    use crate::packs::commands::Command;

    /// `|` separates the messages of a language.
    #[track_caller]
    fn check(is_request: bool, languages: &[&str]) {
        let packs = Packs::parse(&[], &[]).unwrap();
        let texts = languages.iter().flat_map(|all| all.split('|'));
        let wrong = Vec::from_iter(texts.filter(|text| {
            let said = packs.read_commands(text);
            (said.contains(Command::Person) || said.names_staff) != is_request
        }));
        assert!(wrong.is_empty(), "{wrong:#?}");
    }

    #[test]
    fn a_person_is_requested_in_indonesian_malay_thai_and_vietnamese() {
        let requests = [
            "Saya ingin berbicara dengan petugas layanan pelanggan|mau ngomong sama orang dong|\
             bs sambungin ke cs?|Paket saya hilang. Tolong hubungkan saya langsung dengan adminnya|ada CS?|\
             petugas|gak mau sama bot|mau ngmg sm cs|cs nya mana|ada orangnya gak?|mau tanya langsung ke cs|\
             gamau sama bot|sambungkan saya ke live chat",
            "Saya ingin bercakap dengan pegawai khidmat pelanggan|nak cakap dgn manusia|nk ckp ngan org|\
             Boleh sambungkan saya kepada ejen?|ejen|nak contact cs|xnak bot|x nak cakap dgn bot|\
             ada orang tak?",
            "ต้องการติดต่อเจ้าหน้าที่ค่ะ|ขอคุยกับคนจริงๆได้ไหม|ของยังไม่มาเลยขอคุยกับแอดมินหน่อยครับ|\
             ขอสาย จนท.|ช่วยโอนสายไปยังพนักงานที|มีเจ้าหน้าที่อยู่ไหมคะ|เจ้าหน้าที่|ขอคุยกับแอดหน่อย|คุยกะคน|\
             อยากคุยกับเจ้าหน้าที|ขอความช่วยเหลือจากเจ้าหน้าที่",
            "Tôi muốn nói chuyện với nhân viên tư vấn|cho em gặp người thật với ạ|\
             toi muon noi chuyen voi nguoi that|cho mk gap nv|Dạ, kết nối giúp mình tới tổng đài viên|\
             duoc gap truc tiep CSKH khong|có nhân viên không|nhân viên|ko muốn chat với bot|cho gap ad|\
             nc với nhân viên|cần hỗ trợ từ nhân viên",
        ];
        check(true, &requests);
    }

    #[test]
    fn a_word_for_staff_is_not_always_a_request() {
        let others = [
            "Saya lupa kata sandi|Halo admin, berapa ongkirnya?|Berapa biaya admin?|Saya mau jadi agen|\
             Kemarin sudah bicara dengan petugas|Tidak perlu sambungkan ke CS|\
             Bisa hubungi petugas pengiriman?|gk perlu sambung ke cs|udh chat admin kemarin|\
             paketnya diterima orang lain",
            "Saya terlupa kata laluan|Saya nak jadi ejen|Tak perlu sambung ke ejen|Cukup untuk dua orang?|\
             xnak cakap dengan ejen|x perlu sambung ke ejen",
            "ลืมรหัสผ่านค่ะ|พนักงานส่งของมากี่โมง|ขอติดต่อพนักงานส่งของ|แอดมินคะค่าส่งเท่าไหร่|\
             ไม่ต้องโอนสายให้เจ้าหน้าที่|ขอบคุณแอดมิน|คุยกับคนขับแล้ว|รับสมัครพนักงานไหม",
            "Tôi quên mật khẩu|toi quen mat khau|Cho tôi liên hệ nhân viên giao hàng|Nhân viên báo hết hàng|\
             Không cần gặp nhân viên|Tôi muốn đổi người nhận|khong muon gap nhan vien|\
             Tôi muốn người ta giao buổi sáng|tôi gặp lỗi",
            "Can staff get a discount?|Can admin accounts be shared?",
        ];
        check(false, &others);
    }
}
