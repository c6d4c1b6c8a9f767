//! Whether media of a leg is SRTP, and with which keys (RFC 4568; RFC 8643 for offers that do not
//! insist).

use pop_media::srtp::{Crypto, KeySource, Profile, SrtpKeys};

use super::{NegotiationError, RemoteMedia, webrtc};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Policy {
    /// Our offers are plain; what the peer offers encrypted is answered so.
    #[default]
    Accept,
    /// Our offers can be answered encrypted or plain (RFC 8643).
    Offer,
    Require,
    /// The keys come from a DTLS handshake, and descriptions have none.
    WebRtc,
}

/// The keys of one leg over its whole life.
#[derive(Debug, Clone)]
pub struct Security {
    policy: Policy,
    source: KeySource,
    /// Any answer to our last offer is held against these lines of it, whatever an earlier one (of another
    /// fork) came to.
    sent: Vec<Crypto>,
    /// That offer was of the profile SAVP.
    sent_secure: bool,
    /// Some offer was answered: later ones repeat what came of it.
    settled: bool,
    /// The tag of the line agreed on, and the keys.
    agreed: Option<(u32, Box<SrtpKeys>)>,
    /// Media was encrypted at the POP where the session began, with keys that stayed there: it
    /// must be here, too.
    owed: Option<Profile>,
}

impl Security {
    /// No description of the leg was sent yet; `source` is its own.
    pub const fn new(policy: Policy, source: KeySource) -> Self {
        Self {
            policy,
            source,
            sent: Vec::new(),
            sent_secure: false,
            settled: false,
            agreed: None,
            owed: None,
        }
    }

    /// The session began elsewhere.
    pub(super) const fn resume(&mut self, encrypted: Option<Profile>) {
        self.owed = encrypted;
        self.settled = encrypted.is_none();
    }

    /// Counts a line that another POP sent as our last offer, so that the peer's line agrees on its key again.
    pub(super) fn resume_line(&mut self, line: Crypto) {
        self.sent = vec![line];
    }

    /// Returns our line that was agreed on, or `None` if media is plain.
    pub fn agreed_line(&self) -> Option<Crypto> {
        self.agreed.as_ref().map(|(tag, keys)| Crypto { tag: *tag, key: keys.send.clone() })
    }

    /// Returns the agreed keys, or `None` if media is plain.
    pub fn keys(&self) -> Option<&SrtpKeys> {
        self.agreed.as_ref().map(|(_, keys)| &**keys)
    }

    pub const fn policy(&self) -> Policy {
        self.policy
    }

    /// Must every description of the peer have keys?
    pub const fn insists(&self) -> bool {
        matches!(self.policy, Policy::Require)
    }

    /// The next offer goes to somebody who has seen none: with keys nobody has.
    pub(super) fn restart(&mut self) {
        self.sent.clear();
        self.settled = false;
        self.agreed = None;
    }

    pub(super) const fn protocol(&self) -> &'static str {
        match self.policy {
            Policy::Accept | Policy::Offer => "RTP/AVP",
            Policy::Require => "RTP/SAVP",
            Policy::WebRtc => webrtc::PROTOCOL,
        }
    }

    /// Returns the lines of an offer of the profile `protocol`, which is made plain if there are none: the
    /// line agreed on with the same key, or all we offer, the same until somebody answered.
    pub(super) fn offer(&mut self, protocol: &mut String) -> Vec<Crypto> {
        let plain = self.owed.is_none()
            && (self.policy == Policy::Accept || self.settled && self.policy == Policy::Offer);
        if let Some(line) = self.agreed_line() {
            self.sent = vec![line];
        } else if plain {
            self.sent.clear();
        } else if self.sent.is_empty() || self.settled {
            let source = &mut self.source;
            let line = |(tag, profile)| Crypto { tag, key: source.next(profile) };
            // What the peer took before it takes again.
            let offered = self.owed.map_or(&Profile::OFFERED[..], |_| &[]);
            let profiles = self.owed.iter().chain(offered).copied();
            self.sent = (1..).zip(profiles).map(line).collect();
        }
        if self.sent.is_empty() {
            *protocol = protocol.replace("SAVP", "AVP");
        }
        self.sent_secure = protocol.contains("SAVP");
        self.sent.clone()
    }

    /// Returns the line that answers an offer: the first of its lines, as the peer prefers it (RFC 4568
    /// §5.1.2). There is none if it is plain. A peer that repeats its key gets ours again; one with a new
    /// key may be another device, which knows nothing of our packet index.
    pub(super) fn answer(&mut self, remote: &RemoteMedia) -> Option<Crypto> {
        self.settled = true;
        self.owed = None;
        self.sent.clear();
        let before = self.agreed.take().map(|(_, keys)| keys);
        // Some peers that send key identifiers expect them, too.
        let unnamed = remote.crypto.iter().find(|line| line.key.identifier().is_empty());
        let theirs = unnamed.or(remote.crypto.first())?;
        let kept = before.filter(|keys| keys.receive == theirs.key).map(|keys| keys.send);
        let send = kept.unwrap_or_else(|| self.source.next(theirs.key.profile()));
        let keys = SrtpKeys { send: send.clone(), receive: theirs.key.clone() };
        self.agreed = Some((theirs.tag, Box::new(keys)));
        Some(Crypto { tag: theirs.tag, key: send })
    }

    /// Takes the peer's answer to our lines (RFC 4568 §5.1.3): one of them with its own key, or, if our offer
    /// did not insist, none. An answer that is of no use changes nothing.
    pub(super) fn accept(&mut self, remote: &RemoteMedia) -> Result<(), NegotiationError> {
        let agreed = match remote.crypto.first() {
            _ if remote.transport.is_some() => return Err(NegotiationError::Encrypted),
            None if self.insists() || self.owed.is_some() || self.sent_secure || remote.secure => {
                return Err(NegotiationError::Plain);
            }
            None => None,
            Some(_) if self.sent.is_empty() && !remote.secure => None,
            Some(theirs) => {
                let wanted = (theirs.tag, theirs.key.profile());
                let ours = self.sent.iter().find(|ours| (ours.tag, ours.key.profile()) == wanted);
                let send = ours.ok_or(NegotiationError::Encrypted)?.key.clone();
                Some((theirs.tag, Box::new(SrtpKeys { send, receive: theirs.key.clone() })))
            }
        };
        self.settled = true;
        self.owed = None;
        self.agreed = agreed;
        Ok(())
    }
}
