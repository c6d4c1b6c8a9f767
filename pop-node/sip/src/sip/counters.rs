//! Why a message was not given to the transaction user, and how often.

/// Builds the enum, its names and the table from one list.
macro_rules! reasons {
    ($($(#[$doc:meta])* $variant:ident = $name:literal;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Reason {
            $($(#[$doc])* $variant,)+
        }

        impl Reason {
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// Metrics use this name as a label.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

reasons! {
    /// An ACK belongs to no transaction and no 2xx of ours.
    AckUnmatched = "ack_unmatched";
    /// The answer is 416: the scheme of the Request-URI is not sip, sips or tel.
    BadScheme = "bad_scheme";
    /// The answer is 505.
    BadVersion = "bad_version";
    /// The answer is 481: a CANCEL matches no INVITE transaction of ours.
    CancelUnmatched = "cancel_unmatched";
    /// The answer is 420: Require names an extension that we do not have.
    ExtensionRequired = "extension_required";
    /// CR LF came alone, which is a keep-alive over UDP.
    KeepAlive = "keep_alive";
    /// The answer is 482: the same request came by another path (RFC 3261 §8.2.2.2).
    Merged = "merged";
    /// A request does not parse. It is answered 400 if it has a Via.
    MalformedRequest = "malformed_request";
    /// A response does not parse and is dropped.
    MalformedResponse = "malformed_response";
    /// The message has no SIP start line and is dropped.
    NotSip = "not_sip";
    /// There are too many transactions; the answer is 503.
    Overload = "overload";
    /// A response came from somebody whom the request did not go to.
    ResponseFromElsewhere = "response_from_elsewhere";
    /// A response matches no transaction of ours and is dropped.
    ResponseUnmatched = "response_unmatched";
    /// The answer is 413 (the body) or 513 (the rest).
    TooLarge = "too_large";
    /// Max-Forwards was 0; the answer is 483.
    TooManyHops = "too_many_hops";
    /// A response has more than one Via, or none, and is dropped (RFC 3261 §8.1.3.3).
    ViaCount = "via_count";
}

/// The counts begin when the endpoint does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counters {
    /// Only requests that reach the transaction user count.
    pub requests_received: u64,
    /// Only responses that reach the transaction user count.
    pub responses_received: u64,
    /// Every client transaction counts, also that of a CANCEL.
    pub requests_sent: u64,
    /// Both requests and responses count.
    pub retransmissions_sent: u64,
    pub retransmissions_received: u64,
    /// Client transactions that ended by Timer B, F or the CANCEL guard.
    pub timeouts: u64,
    pub transport_errors: u64,
    /// Final responses to INVITE that were never acknowledged (Timer H or L).
    pub acks_missing: u64,
    reasons: [u64; Reason::ALL.len()],
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            requests_received: 0,
            responses_received: 0,
            requests_sent: 0,
            retransmissions_sent: 0,
            retransmissions_received: 0,
            timeouts: 0,
            transport_errors: 0,
            acks_missing: 0,
            reasons: [0; Reason::ALL.len()],
        }
    }
}

impl Counters {
    pub fn get(&self, reason: Reason) -> u64 {
        self.reasons.get(reason as usize).copied().unwrap_or_default()
    }

    /// Returns every reason with its count, in declaration order.
    pub fn reasons(&self) -> impl Iterator<Item = (Reason, u64)> {
        Reason::ALL.iter().copied().zip(self.reasons.iter().copied())
    }

    pub(super) fn count(&mut self, reason: Reason) {
        if let Some(count) = self.reasons.get_mut(reason as usize) {
            *count += 1;
        }
    }
}
