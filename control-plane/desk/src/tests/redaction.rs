//! Masked messages, and recordings that are split, late or one-sided, in a real store.

use desk_platform::packs::Packs;
use desk_platform::{HOUR, MINUTE, SECOND, Timestamp, advance_clock, now, rfc3339};
use desk_voice::transcripts::schedule::queue_completions;
use desk_voice::transcripts::utterance::{self, Speaker, Status, Utterance};
use mesh_storage::recordings::{MARKS, SOUND, name_part};
use mesh_storage::seal::{PrivateKey, seal};
use proto::id::CallId;
use proto::recording::{Encoding, Format, RecordingId};
use serde_json::{Value, json};

use super::identity;
use super::providers::{accept, mock};
use super::site::{PHONE, Site, call, call_id, event, preset};

on_both!(
    a_slow_upload_is_played_as_far_as_it_is_checked,
    a_card_number_in_two_recordings_is_silenced_in_both,
    a_late_recording_silences_those_that_were_released,
    a_late_ticket_silences_the_wait_in_a_recording_that_was_released,
    a_recording_of_the_agent_alone_keeps_the_customers_words,
    digits_near_a_missing_utterance_and_their_interpretation_are_silenced,
    a_card_number_in_two_messages_is_masked_in_both,
    a_footer_about_passwords_destroys_nothing,
    the_html_keeps_no_secret,
    ibans_are_masked_once_that_is_set,
);

const WORDS: &str = "That is all for today, thank you";

/// Hears eight digits in two seconds of sound, and words in one.
fn engine(request: &str, _: &[String]) -> (u16, Value) {
    let length = request.split("content-length\": \"").nth(1).unwrap().split('"').next().unwrap();
    let has_digits = length.parse::<u32>().unwrap() > 35_000;
    (200, json!({ "text": if has_digits { "4556 7375" } else { WORDS } }))
}

struct Call {
    site: Site,
    key: PrivateKey,
    began: Timestamp,
}

impl Call {
    async fn new(site: &Site) -> Self {
        let (call, events) = Self::unreported(site).await;
        call.site.receive(&events).await;
        call
    }

    /// Also returns the events of the call, which waits in a queue from its 2nd to its 12th second.
    async fn unreported(site: &Site) -> (Self, Vec<Value>) {
        let place = site.dir.path().join("place");
        std::fs::create_dir(&place).unwrap();
        let key_file = site.dir.path().join("domain.key");
        let key = PrivateKey::create(&key_file).unwrap();
        let (url, _) = mock(engine).await;
        let more = format!(
            "[recordings]\nplace = {place:?}\nkeys = [{key_file:?}]\n[engines.transcription]\nurl = '{url}'\n"
        );
        let site = site.sibling(&|text| text + &more).await;
        let began = now() - 5 * MINUTE;
        let answer = json!({ "answered_at": rfc3339(began + 12 * SECOND) });
        (Self { site, key, began }, call(1, PHONE, began, &answer))
    }

    fn id(&self, number: u32) -> RecordingId {
        RecordingId::new(CallId::parse(&call_id(1)).unwrap(), number, self.began.as_secs() as u64)
    }

    /// Each character is a second, which is loud if it is `#`.
    fn upload(&self, number: u32, from_s: u32, seconds: &str, is_last: bool) {
        let (call, node) = (CallId::parse(&call_id(1)).unwrap(), "fra1".parse().unwrap());
        let name = name_part("acme", self.id(number), call, &node, from_s * 1_000).unwrap();
        let second =
            |c| (0..16_000).map(move |n: i16| if c == '#' { n % 16 * 500 - 4_000 } else { 0 });
        let mut wav = Format { encoding: Encoding::Wide, channels: 1 }.header(None);
        wav.extend(seconds.chars().flat_map(second).flat_map(i16::to_le_bytes));
        let end = format!("end {}\n", (from_s as usize + seconds.len()) * 1_000);
        for (ending, content) in [(SOUND, wav), (MARKS, if is_last { end.into() } else { vec![] })]
        {
            let name = name.clone() + ending;
            let path = self.site.dir.path().join("place").join(&name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, seal(self.key.public(), name.as_bytes(), &content).unwrap())
                .unwrap();
        }
    }

    async fn report(&self, number: u32, at_s: u32, track: &str) {
        let sid = self.id(number).to_string();
        let at = rfc3339(self.began + at_s * SECOND);
        let data = json!({ "sid": sid, "call_id": call_id(1), "date_created": at, "track": track });
        self.site.receive(&[event("recording.failed", &sid, data)]).await;
    }

    async fn hear(&self, speaker: Speaker, seconds: std::ops::Range<u32>, text: &str) {
        let at = |second: u32| self.began + second * SECOND;
        let mut said = Utterance::new(speaker, at(seconds.start)..at(seconds.end));
        said.status = if text == "?" { Status::Missing } else { Status::Final };
        said.set_text(text, &Packs::current(&self.site.desk).await.unwrap(), "en");
        utterance::add(&self.site.desk, &call_id(1).into(), said).await.unwrap();
    }

    async fn complete(&self) {
        queue_completions(&self.site.desk, now()).await.unwrap();
        self.site.run_jobs(now() + SECOND).await;
    }

    async fn recheck(&self) {
        self.site.run_jobs(now() + HOUR).await;
        self.complete().await;
    }

    async fn play(&self, number: u32) -> String {
        let reply = self.site.api.ask(&format!("GET /v1/recordings/{}", self.id(number))).await;
        if !reply.bytes.starts_with(b"RIFF") {
            return reply.text();
        }
        let second = |bytes: &[u8]| if bytes.iter().all(|byte| *byte == 0) { '.' } else { '#' };
        reply.bytes[44..].chunks(32_000).map(second).collect()
    }

    async fn lines(&self) -> Vec<String> {
        let transcript = self.site.api.get(&format!("/v1/calls/{}/transcript", call_id(1))).await;
        let line = |it: &Value| format!("{}: {}", it["speaker"], it["text"]).replace('"', "");
        transcript["utterances"].as_array().unwrap().iter().map(line).collect()
    }
}

async fn a_slow_upload_is_played_as_far_as_it_is_checked(site: Site) {
    let call = Call::new(&site).await;
    call.report(1, 20, "inbound").await;
    call.complete().await;
    assert!(call.play(1).await.contains("NOT_REDACTED"));
    call.upload(1, 0, ".#..", false);
    call.recheck().await;
    assert_eq!(call.play(1).await, ".#..");
    call.upload(1, 4, "..##..##..", true);
    assert_eq!(call.play(1).await, ".#..");
    call.recheck().await;
    assert_eq!(call.play(1).await, ".#............");
    assert!(call.site.rows("job").await.is_empty());
}

async fn a_card_number_in_two_recordings_is_silenced_in_both(site: Site) {
    let call = Call::new(&site).await;
    for (number, at) in [(1, 20), (2, 26)] {
        call.upload(number, 0, ".##.", true);
        call.report(number, at, "inbound").await;
    }
    call.complete().await;
    assert_eq!([call.play(1).await, call.play(2).await], ["....", "...."]);
}

async fn a_late_ticket_silences_the_wait_in_a_recording_that_was_released(site: Site) {
    let (call, events) = Call::unreported(&site).await;
    let is_of_ticket = |event: &Value| event["type"].as_str().unwrap().starts_with("ticket.");
    let (ticket, others): (Vec<_>, Vec<_>) = events.into_iter().partition(is_of_ticket);
    call.site.receive(&others).await;
    call.upload(1, 0, "..#........#..", true);
    call.report(1, 3, "inbound").await;
    advance_clock(3 * MINUTE);
    call.complete().await;
    assert_eq!((&*call.play(1).await, call.lines().await.len()), ("..#........#..", 2));
    call.site.receive(&ticket).await;
    call.complete().await;
    assert_eq!((&*call.play(1).await, call.lines().await.len()), ("...........#..", 1));
}

async fn a_late_recording_silences_those_that_were_released(site: Site) {
    // Of a recording that may still grow, desk plays a copy.
    for (site, is_last) in [(site, true), (Site::start(false).await, false)] {
        let call = Call::new(&site).await;
        call.upload(1, 0, ".##.", is_last);
        call.report(1, 20, "inbound").await;
        call.complete().await;
        assert_eq!(call.play(1).await, ".##.");
        call.upload(2, 0, ".##.", true);
        call.report(2, 26, "inbound").await;
        call.complete().await;
        assert_eq!([call.play(1).await, call.play(2).await], ["....", "...."]);
        call.recheck().await;
        assert_eq!(call.play(1).await, "....");
    }
}

async fn a_recording_of_the_agent_alone_keeps_the_customers_words(site: Site) {
    let call = Call::new(&site).await;
    call.hear(Speaker::Customer, 21..22, "Hello").await;
    call.upload(1, 0, "....#.", true);
    call.report(1, 20, "outbound").await;
    call.complete().await;
    assert_eq!(call.lines().await, ["customer: Hello".to_owned(), format!("agent: {WORDS}")]);
}

async fn digits_near_a_missing_utterance_and_their_interpretation_are_silenced(site: Site) {
    let call = Call::new(&site).await;
    call.hear(Speaker::Customer, 10..12, "?").await;
    call.hear(Speaker::Customer, 18..19, "It is 123 on the back").await;
    call.hear(Speaker::Interpreter, 27..28, "").await;
    call.upload(1, 0, ".#.....#.", true);
    call.report(1, 20, "outbound").await;
    call.complete().await;
    assert_eq!(call.lines().await[1], "customer: ••••");
    assert_eq!(call.play(1).await, ".#.......");
}

async fn texts(site: &Site, id: &str) -> Vec<Value> {
    site.messages(id, "inbound").await.into_iter().map(|mut it| it["text"].take()).collect()
}

async fn a_card_number_in_two_messages_is_masked_in_both(site: Site) {
    let (url, _) = mock(accept).await;
    site.channel("api", &url, "").await;
    let id = site.write("api", "Please take 4556 7375").await;
    assert_eq!(texts(&site, &id).await, ["Please take 4556 7375"]);
    for text in ["8689 9855", "12/27 123", "It is for order 1234"] {
        site.write("api", text).await;
    }
    let expected = ["Please take ••••", "••••", "•••• ••••", "It is for order 1234"];
    assert_eq!(texts(&site, &id).await, expected);
    let shown = site.api.get(&format!("/v1/conversations/{id}")).await.to_string();
    assert!(!shown.contains("4556 7375"), "{shown}");
    desk_records::search::index_queued(&site.desk).await.unwrap();
    let found = site.api.send("POST /v1/search", json!({ "query": "7375" })).await.ok();
    assert_eq!(found["items"], json!([]));
}

/// Returns the subject, the text and the HTML, if that was kept.
async fn receive_mail(site: &Site, subject: &str, text: &str, html: &str) -> [String; 3] {
    site.put("channel/mail", preset("email"), Some("password")).await.ok();
    let head = format!("Subject: {subject}\nContent-Type: multipart/alternative; boundary=a");
    let body = format!("--a\n\n{text}\n--a\nContent-Type: text/html\n\n{html}\n--a--\n");
    let id = identity::receive(site, &head, &body).await;
    let message = site.messages(&id, "inbound").await.pop().unwrap();
    let path = format!("GET /v1/messages/{}/html", message["id"].as_str().unwrap());
    let html = match message["has_html"] == true {
        true => site.api.ask(&path).await.text(),
        false => String::new(),
    };
    let subject = site.conversation(&id).await["subject"].as_str().unwrap().to_owned();
    [subject, message["text"].as_str().unwrap().to_owned(), html]
}

async fn a_footer_about_passwords_destroys_nothing(site: Site) {
    let subject = "Password reset for order 10482";
    let text = "Where is 00340434161094042557? I am at 0049 30 2312 5901.\n\n\
        Never share your password or card number. Call 0800 123456.";
    let html = format!("<p>{text}</p>");
    let stored = receive_mail(&site, subject, text, &html).await;
    assert_eq!(stored[..2], [subject, text]);
    assert!(stored[2].contains("00340434161094042557? I am at 0049 30 2312 5901."), "{stored:?}");
}

async fn the_html_keeps_no_secret(site: Site) {
    let stored = receive_mail(&site, "Login", "OTP: 482913", "OTP: <b>482</b>913").await;
    assert_eq!(stored, ["Login", "OTP: ••••", ""]);
    let stored = receive_mail(&site, "PIN 4829", "Hello", "<title>PIN 4829</title>Hello").await;
    assert_eq!(stored, ["PIN ••••", "Hello", ""]);
    let html = "<p>Order 10482: <b>45567375</b>86899855</p>";
    let [.., html] = receive_mail(&site, "Paid", "See below", html).await;
    assert!(html.contains("Order 10482: <b>••••</b></p>"), "{html}");
}

async fn ibans_are_masked_once_that_is_set(site: Site) {
    const TEXT: &str = "Refund 49.99 to DE89 3704 0044 0532 0130 00";
    let (url, _) = mock(accept).await;
    site.channel("api", &url, "").await;
    let id = site.write("api", TEXT).await;
    site.put("settings/workspace", "mask_ibans = true", None).await.ok();
    site.write("api", TEXT).await;
    assert_eq!(texts(&site, &id).await, [TEXT, "Refund 49.99 to ••••"]);
    site.reply(&id, json!({ "text": TEXT })).await.ok();
    assert_eq!(site.last_reply(&id).await, TEXT);
}
