//! Pages of the browser trunk `web`, whose homes are sin1 and iad1.

mod calls;
mod logins;
mod media;

use super::*;
use crate::pop::{PhonesQuestion, Refusal};
use crate::token::Claims;
use crate::token::tests::{NOW_S, PUBLIC_KEY, claims, forge, sign, unsigned};

/// The user of this name is rung by a call to its number.
const USER: &str = "4930555030";
const CALL: &str = "alice calls +4930555030 pcmu";
const PROFILE: &str = "UDP/TLS/RTP/SAVPF";
/// What a browser's description has beside its codecs.
const WEBRTC: &str = "a=mid:0\r\na=rtcp-mux\r\na=ice-ufrag:page\r\na=ice-pwd:0123456789abcdefghijklmn\r\n\
    a=fingerprint:sha-256 00:01:02:03:04:05:06:07:08:09:0A:0B:0C:0D:0E:0F:\
    10:11:12:13:14:15:16:17:18:19:1A:1B:1C:1D:1E:1F\r\n";

/// Gives a world the trunk `web` with these homes, and a page of +4930555030 whose socket is at `holder`.
pub(in crate::pop::tests) fn add_page(world: &mut World, homes: &[&str], holder: &str) {
    let office = Office::in_world(std::mem::replace(world, World::new()));
    let mut office = office.add_browsers(homes, &[]);
    office.open_page("page", holder);
    *world = office.0;
}

impl Office {
    fn with_browsers(settings: &[&str]) -> Self {
        Self::new().add_browsers(&["sin1", "iad1"], settings)
    }

    fn add_browsers(self, homes: &[&str], settings: &[&str]) -> Self {
        let mut office = self;
        for (pop, _) in POPS {
            office
                .0
                .declare(pop, |known| known.phone_addresses.push(format!("wss:{}", listener(pop))));
            let now = office.0.now;
            office.pop(pop).set_wall_clock(NOW_S * 1_000, now);
        }
        let pops = homes.iter().map(|pop| (*pop).to_owned()).collect();
        let mut web = proto::profile::phone::browser_trunk("web", PUBLIC_KEY.into(), pops);
        settings.iter().for_each(|setting| proto::profile::set(&mut web, setting).unwrap());
        office.0.publish(Kind::Trunk(web));
        office.route("493055503", &["web"]);
        office
    }

    fn load_page(&mut self, page: &str, user: &str, pop: &str) {
        self.plug_in(page, user, pop);
        self.phone(page).is_page = true;
        self.connect(page, pop);
    }

    /// Registers as JsSIP does. All pages have the same instance, as when it is stored in the browser.
    fn log_in(&mut self, page: &str, token: &str) -> Response {
        let lines = format!(
            "Contact: <sip:{page}@{page}.invalid;transport=ws>;+sip.ice;reg-id=1;\
             +sip.instance=\"<urn:uuid:1>\";expires=600\nSupported: path,gruu,outbound\n\
             Authorization: Bearer {token}"
        );
        let mut request = self.write_register(page, &lines);
        let via = format!("SIP/2.0/WSS {page}.invalid;branch=z9hG4bK{}", self.0.trace.len());
        request.headers.set(HeaderName::Via, via);
        self.0.routers.get_mut(page).unwrap().responses.clear();
        self.0.phone_sends(page, &request.serialize());
        let response = self.0.routers[page].responses[0].clone();
        self.play("wait 100ms");
        response
    }

    fn open_page(&mut self, page: &str, pop: &str) {
        self.load_page(page, USER, pop);
        assert_eq!(self.log_in(page, &sign(&claims(USER))).status, 200, "{}", self.0.trace);
    }

    /// Plays a step of a page, with its user in From and with a browser's description.
    fn page_does(&mut self, page: &str, step: &str) {
        let words: Vec<_> = step.split(' ').collect();
        let bytes = script::phone(&mut self.0, page, &words).unwrap();
        let text = String::from_utf8_lossy(&bytes)
            .replace("From: <sip:+41446681800@198", &format!("From: <sip:{USER}@198"));
        let mut message = parse(&text.into(), Transport::Wss).unwrap();
        if let Message::Request(request) = &mut message
            && request.uri.user() == Some("sos")
        {
            request.uri = "urn:service:sos".parse().unwrap();
        }
        let (body, setup) = match &mut message {
            Message::Request(request) => (&mut request.body, "actpass"),
            Message::Response(response) => (&mut response.body, "active"),
        };
        if !body.is_empty() {
            let plain = String::from_utf8_lossy(body).replace("RTP/AVP", PROFILE);
            *body = format!("{plain}{WEBRTC}a=setup:{setup}\r\n").into();
        }
        let bytes = match message {
            Message::Request(request) => request.serialize(),
            Message::Response(response) => response.serialize(),
        };
        self.0.phone_sends(page, &bytes);
        self.play("wait 100ms");
    }

    fn listed_users(&mut self, pop: &str) -> Vec<String> {
        let now = self.0.now;
        let page = self.pop(pop).list_phones(&PhonesQuestion::default(), now);
        page.phones.into_iter().filter_map(|phone| phone.user).collect()
    }
}
