//! An agent as the phones of an office: they register, and answer challenges.
//!
//! They learn of a lost POP as linphone and Asterisk do. One on TLS turns to its next server when the
//! connection closes; one on UDP only when a refresh gets no answer.

use std::net::SocketAddr;
use std::time::Duration;

use pop_sip::sip::digest::{self, Credentials};
use pop_sip::sip::{CSeq, ClientTx, Event, HeaderName, Method, NameAddr, Request, Response, Uri};
use proto::time::Instant;

use super::agent::Shell;
use super::call::State;

/// A phone asks for so many seconds.
const EXPIRES: u32 = 60;
const RETRY: Duration = Duration::from_secs(2);

/// What is entered in a phone.
#[derive(Debug, Clone)]
pub struct Account {
    pub login: Credentials,
    /// The user part of its Contact.
    pub called: String,
    /// A call is of the first account with which its caller's number begins.
    pub calling: String,
    /// POPs, in the order in which they are tried.
    pub servers: Vec<SocketAddr>,
}

#[derive(Debug)]
pub(super) struct Line {
    account: Account,
    cseq: u32,
    sent: Option<(ClientTx, Request)>,
    due: Instant,
}

impl Line {
    pub(super) fn new(account: Account) -> Self {
        Self { account, cseq: 0, sent: None, due: Instant::ZERO }
    }
}

/// Returns a REGISTER that lacks Via and CSeq.
pub fn register(user: &str, server: SocketAddr, contact: &NameAddr) -> Request {
    let mut request = Request::new(Method::Register, Uri::sip(None, server));
    let headers = &mut request.headers;
    let own = NameAddr::new(Uri::sip(Some(user), server));
    headers.push(HeaderName::From, &own.clone().with_tag(user.into()));
    headers.push(HeaderName::To, &own);
    headers.push(
        HeaderName::CallId,
        format!("{user}-{}", contact.params.get("reg-id").unwrap_or("1")),
    );
    headers.push(HeaderName::Contact, contact);
    headers.push(HeaderName::Expires, EXPIRES);
    request
}

/// Returns nine tenths of the time that a REGISTER was granted; `None` if it was refused.
pub fn refresh_after(response: &Response) -> Option<Duration> {
    let contacts = response.headers.contacts();
    let granted =
        contacts.iter().filter_map(|contact| contact.params.get("expires")?.parse::<u32>().ok());
    granted
        .max()
        .filter(|_| response.is_success())
        .map(|seconds| Duration::from_millis(900) * seconds)
}

impl Shell {
    pub(super) fn register_due(&mut self, now: Instant) {
        let is_due = |line: &Line| line.sent.is_none() && line.due <= now;
        while let Some(index) = self.lines.iter().position(is_due) {
            let Some(Line { account, .. }) = self.lines.get(index) else { return };
            let Some(server) = account.servers.first().copied() else { return };
            let request =
                register(&account.login.username, server, &self.contact(&account.called, server));
            self.send_register(index, request, now);
        }
    }

    fn send_register(&mut self, index: usize, mut request: Request, now: Instant) {
        let Some(line) = self.lines.get_mut(index) else { return };
        line.cseq += 1;
        line.due = now + RETRY;
        request
            .headers
            .set(HeaderName::CSeq, &CSeq { number: line.cseq, method: Method::Register });
        let Some(flow) = request.uri.socket_addr().map(|to| self.config.flow_to(to)) else {
            return;
        };
        line.sent = self.endpoint.request(request.clone(), flow, now).ok().map(|tx| (tx, request));
    }

    /// Handles the outcome of a REGISTER; `None` if the event is something else.
    pub(super) fn take_register_event(&mut self, event: &Event, now: Instant) -> Option<()> {
        let (tx, response) = match event {
            Event::Response { tx, response } if response.is_final() => (tx, Some(response)),
            Event::ClientFailed { tx, .. } => (tx, None),
            _ => return None,
        };
        let index = self
            .lines
            .iter()
            .position(|line| line.sent.as_ref().is_some_and(|(sent, _)| sent == tx))?;
        let line = self.lines.get_mut(index)?;
        let (_, request) = line.sent.take()?;
        let cnonce = self.endpoint.new_token();
        match response.and_then(|challenge| {
            digest::authorize(&request, challenge, &line.account.login, &cnonce)
        }) {
            Some(again) => self.send_register(index, again, now),
            None => match response.and_then(refresh_after) {
                Some(time) => line.due = now + time,
                None => line.account.servers.rotate_left(1),
            },
        }
        Some(())
    }

    /// The connection to a server has closed.
    pub(super) fn leave_server(&mut self, server: SocketAddr, now: Instant) {
        for line in &mut self.lines {
            if line.sent.is_none() && line.account.servers.first() == Some(&server) {
                line.account.servers.rotate_left(1);
                line.due = now;
            }
        }
    }

    /// Sends an INVITE again with its password; `None` if the response does not ask for that.
    pub(super) fn answer_challenge(
        &mut self,
        number: u64,
        response: &Response,
        now: Instant,
    ) -> Option<()> {
        let call = self.calls.get_mut(&number)?;
        let State::Calling { tx, invite, cancelled: false } = &mut call.state else { return None };
        let account =
            self.config.accounts.iter().find(|account| call.from.starts_with(&account.calling))?;
        let mut again =
            digest::authorize(invite, response, &account.login, &self.endpoint.new_token())?;
        let cseq = CSeq { number: invite.headers.cseq()?.number + 1, method: Method::Invite };
        again.headers.set(HeaderName::CSeq, &cseq);
        *tx = self.endpoint.request(again.clone(), self.config.flow_to(call.peer), now).ok()?;
        **invite = again;
        self.by_client.insert(*tx, number);
        Some(())
    }
}
