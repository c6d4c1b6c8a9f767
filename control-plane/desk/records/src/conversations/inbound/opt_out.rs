//! The words with which a customer stops and starts SMS, in the languages of the built-in packs.

use desk_platform::words::{is_phrase, tokens};

use crate::conversations::message::Event;

const STOP_WORDS: &str = "stop stopall stopsms unsubscribe cancel end quit optout revoke \
    stopp abmelden abbestellen alto baja cancelar detener parar pare sair descadastrar \
    arrêt arrêter désabonner désinscrire 停止 配信停止 退订 退訂 td توقف إيقاف إلغاء बंद बंदकरो रोकें \
    berhenti henti unreg hủy hủy-đăng-ký từ-chối dừng-lại ยกเลิก หยุด";
const START_WORDS: &str = "start unstop starten alta comenzar iniciar reanudar démarrer 再開 配信再開 订阅 訂閱 \
    ابدأ शुरू mulai mula bắt-đầu เริ่ม";
const TEXT_BYTES_MAX: usize = 100;

/// Only a message that is nothing but the word counts, so "Cancel my order" is a request.
pub(super) fn read(text: &str) -> Option<Event> {
    let said = tokens(Some(text.trim()).filter(|text| text.len() <= TEXT_BYTES_MAX)?);
    let is_in = |list: &str| list.split_whitespace().any(|listed| is_phrase(&said, listed));
    let stop = is_in(STOP_WORDS).then_some(Event::OptedOut);
    stop.or_else(|| is_in(START_WORDS).then_some(Event::OptedIn))
}
