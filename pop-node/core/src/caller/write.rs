//! Writes the caller's identity into an INVITE to a trunk.

use std::borrow::Cow;

use bytes::Bytes;
use pop_sip::sip::{HeaderName, Headers, NameAddr, Request, Text, Uri};
use proto::call::Caller;
use proto::control::{CallerHeader, ForwardHeader, ScreeningAction, Trunk, Trust};
use proto::e164::E164;
use proto::profile::headers::{Outgoing, apply_out};
use proto::profile::phone::is_phone;

use super::{
    NAME_MAX, REMOTE_PARTY_ID, append, edit, emergency, forwarding, header_rules, options, verstat,
};
use crate::dialplan::DialPlan;

pub struct CallerPresentation<'a> {
    pub caller: &'a Caller,
    /// The number of `caller`, once checked.
    pub number: Option<&'a E164>,
    pub called: &'a E164,
    pub trunk: &'a Trunk,
}

impl CallerPresentation<'_> {
    /// Writes the caller into an INVITE that is otherwise finished, and applies the trunk's header rules.
    /// From must hold our address and tag.
    pub fn write(&self, request: &mut Request) {
        let Some(mut from) = request.headers.from() else { return };
        let caller = self.caller;
        let options = options(self.trunk);
        let home = match options.from_domain.as_str() {
            "" => from.uri.clone(),
            domain => Uri::sip_host(None, domain, None),
        };
        let uri =
            |number: &E164| DialPlan::of(self.trunk).caller_uri(number, &home.host, home.port);
        let shown = self.number.filter(|_| !caller.withheld);
        from.display = quoted(&self.name());
        from.uri = match options.from_user.as_str() {
            "" => shown.map_or_else(anonymous, |number| verstat::add(uri(number), self.verstat())),
            // An account is often a number, and may be the very one that is withheld.
            account if caller.withheld && is_spelling_of(account, &caller.number) => anonymous(),
            account => Uri::sip_host(Some(account), &home.host, home.port),
        };
        request.headers.set(HeaderName::From, &from);
        if caller.withheld {
            request.headers.push(HeaderName::Privacy, "id");
            self.withhold_in_contact(&mut request.headers);
        }
        self.write_identity(&mut request.headers, &uri);
        self.write_forwardings(request, &uri);
        let may_see_all = self.may_see_all();
        if may_see_all {
            append(&mut request.headers, &caller.signatures);
        }
        emergency::write(request, self, may_see_all);
        if let Some(rules) = header_rules(self.trunk) {
            let call = Outgoing {
                caller: shown.map(E164::as_str),
                called: self.called.as_str(),
                passed: if may_see_all { &caller.passed } else { &[] },
            };
            edit(&mut request.headers, |lines| apply_out(rules, lines, call));
        }
    }

    /// Signatures and passed headers may hold any number of the call, in any encoding.
    pub(crate) fn may_see_all(&self) -> bool {
        let caller = self.caller;
        let has_secret = caller.withheld || caller.forwardings.iter().any(|step| step.withheld);
        self.may_see_withheld() || !has_secret
    }

    /// A phone can show nothing else of a tag.
    fn name(&self) -> Cow<'_, str> {
        let name = if self.caller.withheld { "Anonymous" } else { &self.caller.name };
        let tag = ScreeningAction::Tag.name();
        match self.caller.check.as_ref().is_some_and(|check| check.action == tag) {
            true if is_phone(self.trunk) => {
                format!("Suspected spam {name}").trim().to_owned().into()
            }
            _ => name.into(),
        }
    }

    fn is_trusted(&self) -> bool {
        matches!(options(self.trunk).trust(), Trust::Out | Trust::Both)
    }

    /// Returns whether the peer may know what is withheld. An emergency service must be able to call back.
    fn may_see_withheld(&self) -> bool {
        self.is_trusted() || emergency::is_emergency(self.caller, self.called)
    }

    /// Other peers get none, because a carrier that screens caller IDs may reject the parameter.
    fn verstat(&self) -> &str {
        let is_wanted = self.is_trusted() || is_phone(self.trunk);
        if is_wanted { &self.caller.verstat } else { "" }
    }

    /// The Contact that a trunk has registered may be the withheld number, too.
    fn withhold_in_contact(&self, headers: &mut Headers) {
        if let Some(mut contact) = headers.contact().filter(|_| !self.may_see_withheld())
            && contact.uri.user.take_if(|user| is_spelling_of(user, &self.caller.number)).is_some()
        {
            headers.set(HeaderName::Contact, &contact);
        }
    }

    fn write_identity(&self, headers: &mut Headers, uri: &dyn Fn(&E164) -> Uri) {
        let caller = self.caller;
        let options = options(self.trunk);
        if caller.withheld && !self.may_see_withheld() {
            return;
        }
        let is_in_from = !caller.withheld && options.from_user.is_empty();
        let header = options.caller_header();
        let name = match header {
            CallerHeader::None if !is_in_from && emergency::is_emergency(caller, self.called) => {
                HeaderName::PAssertedIdentity
            }
            CallerHeader::None => return,
            CallerHeader::Auto if is_in_from && !self.is_trusted() => return,
            CallerHeader::Auto | CallerHeader::Pai => HeaderName::PAssertedIdentity,
            CallerHeader::Ppi => HeaderName::PPreferredIdentity,
            CallerHeader::Rpid => HeaderName::new(REMOTE_PARTY_ID),
        };
        // The network's own number for the line is not meant for display.
        let asserts = name == HeaderName::PAssertedIdentity && self.may_see_withheld();
        let asserted = E164::parse(&caller.asserted).ok().filter(|_| asserts);
        let Some(number) = asserted.as_ref().or(self.number) else { return };
        let verified = if Some(number) == self.number { self.verstat() } else { "" };
        let uri = verstat::add(uri(number), verified);
        let mut address = NameAddr { display: quoted(&caller.name), ..NameAddr::new(uri) };
        if header == CallerHeader::Rpid {
            let privacy = if caller.withheld { "full" } else { "off" };
            address.params.set("party", Some(Text::from_static("calling")));
            address.params.set("privacy", Some(Text::from_static(privacy)));
        }
        headers.push(name, &address);
    }

    fn write_forwardings(&self, request: &mut Request, uri: &dyn Fn(&E164) -> Uri) {
        let header = match options(self.trunk).forward_header() {
            ForwardHeader::Auto if self.is_trusted() => ForwardHeader::Both,
            ForwardHeader::Auto | ForwardHeader::None => return,
            header => header,
        };
        let caller = self.caller;
        let steps = caller.forwardings.iter().map(|step| {
            let withheld = step.withheld || (caller.withheld && step.number == caller.number);
            let number = E164::parse(&step.number).ok().filter(|_| !withheld || self.is_trusted());
            let uri = number.as_ref().map_or_else(anonymous, uri);
            forwarding::Step { uri, reason: &step.reason, counter: step.counter, withheld }
        });
        let steps: Vec<_> = steps.collect();
        if header != ForwardHeader::HistoryInfo {
            forwarding::write_diversion(&steps, &mut request.headers);
        }
        if header != ForwardHeader::Diversion {
            forwarding::write_history(&steps, &request.uri, &mut request.headers);
        }
    }
}

/// RFC 3323 §4.1.1.3 defines it.
fn anonymous() -> Uri {
    Uri::sip_host(Some("anonymous"), "anonymous.invalid", None)
}

fn is_spelling_of(account: &str, number: &str) -> bool {
    number.ends_with(account.trim_start_matches(['+', '0']))
}

/// Returns a display name as a quoted string (RFC 3261 §25.1), without what could break the line.
fn quoted(display: &str) -> Option<Bytes> {
    let clean: String = display.chars().filter(|c| !c.is_control()).take(NAME_MAX).collect();
    let escaped = clean.replace('\\', "\\\\").replace('"', "\\\"");
    (!clean.is_empty()).then(|| Bytes::from(format!("\"{escaped}\"")))
}
