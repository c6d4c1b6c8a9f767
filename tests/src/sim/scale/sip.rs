//! The carriers' SIP messages, from templates. A call's number is in its called number and in our tags, and
//! its attempt in the calling number.

use std::fmt::Write as _;

use bytes::Bytes;

use super::address;

pub(super) fn prefix(site: usize) -> String {
    format!("4930{}", 20 + site)
}

pub(super) fn call_of_number(number: &str) -> Option<u32> {
    number.trim_start_matches('+').get(6..13)?.parse().ok()
}

/// One end of a call. A caller that tries again does so in another dialog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct End {
    pub(super) call: u32,
    pub(super) is_callee: bool,
    pub(super) attempt: u8,
}

impl End {
    fn tag(self) -> String {
        format!("{}-{}-{}", self.call, u8::from(self.is_callee), self.attempt)
    }

    fn of_tag(tag: &str) -> Option<Self> {
        let mut parts = tag.split('-');
        Some(Self {
            call: parts.next()?.parse().ok()?,
            is_callee: parts.next()? == "1",
            attempt: parts.next()?.parse().ok()?,
        })
    }

    pub(super) fn own_call_id(self) -> String {
        format!(
            "{:016x}-{}@carrier.example",
            u64::from(self.call).wrapping_mul(0x9e37_79b9_7f4a_7c15),
            self.attempt
        )
    }
}

pub(super) struct Message<'a>(pub(super) &'a str);

impl<'a> Message<'a> {
    pub(super) fn status(&self) -> Option<u16> {
        self.0.strip_prefix("SIP/2.0 ")?.get(..3)?.parse().ok()
    }

    pub(super) fn header(&self, name: &str) -> &'a str {
        let value = self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        value.unwrap_or_default()
    }

    pub(super) fn cseq(&self) -> (u32, &'a str) {
        let (number, method) = self.header("CSeq").split_once(' ').unwrap_or_default();
        (number.parse().unwrap_or(0), method)
    }

    pub(super) fn tag(&self, name: &str) -> Option<&'a str> {
        self.header(name).split_once(";tag=")?.1.split(';').next()
    }

    /// Returns the end whose tag is in this header.
    pub(super) fn end(&self, name: &str) -> Option<End> {
        End::of_tag(self.tag(name)?)
    }

    pub(super) fn called_call(&self) -> Option<u32> {
        call_of_number(self.0.strip_prefix("INVITE sip:")?)
    }

    /// Returns the caller's attempt that an INVITE to a callee belongs to.
    pub(super) fn attempt(&self) -> Option<u8> {
        self.header("From").split_once("+4940")?.1.get(..1)?.parse::<u8>().ok()?.checked_sub(1)
    }

    /// `end` adds its tag if the request has none.
    pub(super) fn respond(
        &self,
        status: &str,
        end: Option<End>,
        carrier: usize,
        sdp: &str,
    ) -> Bytes {
        let mut text = format!("SIP/2.0 {status}\r\n");
        for line in self.0.lines().take_while(|line| !line.is_empty()) {
            if ["Via:", "From:", "To:", "Call-ID:", "CSeq:"]
                .iter()
                .any(|name| line.starts_with(name))
            {
                text += line;
                if let Some(end) =
                    end.filter(|_| line.starts_with("To:") && !line.contains(";tag="))
                {
                    let _ = write!(text, ";tag={}", end.tag());
                }
                text += "\r\n";
            }
        }
        finish(text, carrier, sdp)
    }
}

fn finish(mut text: String, carrier: usize, sdp: &str) -> Bytes {
    let content_type = if sdp.is_empty() { "" } else { "Content-Type: application/sdp\r\n" };
    let contact = address(carrier, 2);
    let _ = write!(
        text,
        "Contact: <sip:{contact}>\r\n{content_type}Content-Length: {}\r\n\r\n{sdp}",
        sdp.len()
    );
    text.into_bytes().into_boxed_slice().into()
}

pub(super) fn sdp(carrier: usize, port: u16) -> String {
    let ip = address(carrier, 2).ip();
    format!(
        "v=0\r\no=- 1 1 IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\nm=audio {port} RTP/AVP 0 101\r\n\
         a=rtpmap:0 PCMU/8000\r\na=rtpmap:101 telephone-event/8000\r\na=fmtp:101 0-15\r\na=ptime:20\r\n"
    )
}

pub(super) struct Request<'a> {
    pub(super) method: &'a str,
    pub(super) end: End,
    pub(super) carrier: usize,
    pub(super) pop: usize,
    /// The carrier of the called number.
    pub(super) destination: usize,
    pub(super) call_id: &'a str,
    /// Empty outside a dialog.
    pub(super) remote_tag: &'a str,
}

impl Request<'_> {
    /// `branch` names the method of the transaction, which for the ACK of a failure is INVITE.
    pub(super) fn write(&self, branch: &str, sdp: &str) -> Bytes {
        let Self { method, end, carrier, call_id, remote_tag, .. } = self;
        let (own, pop, tag) = (address(*carrier, 2), address(self.pop, 1), end.tag());
        let number = format!("+{}{:07}", prefix(self.destination), end.call);
        let to_tag = if remote_tag.is_empty() { "" } else { ";tag=" };
        let cseq = if *method == "BYE" { 2 } else { 1 };
        let text = format!(
            "{method} sip:{number}@{pop} SIP/2.0\r\nVia: SIP/2.0/UDP {own};branch=z9hG4bK{branch}{tag}\r\n\
             Max-Forwards: 70\r\nFrom: <sip:+4940{:08}@{own}>;tag={tag}\r\n\
             To: <sip:{number}@{pop}>{to_tag}{remote_tag}\r\nCall-ID: {call_id}\r\nCSeq: {cseq} {method}\r\n",
            u32::from(end.attempt + 1) * 10_000_000 + end.call
        );
        finish(text, *carrier, sdp)
    }
}
