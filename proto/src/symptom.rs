//! What a POP notices of a call, for `meshctl doctor` to judge. Symptoms travel by name, so that
//! either side passes over those of a newer version.

use crate::time::Duration;

/// A POP remembers symptoms for this long.
pub const MEMORY: Duration = Duration::from_secs(3_600);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Symptom {
    /// Our answer to an INVITE was never acknowledged.
    AckMissing,
    /// The call ended after its app had failed.
    AppFailed,
    /// The peer refused a call with 403, probably for its caller ID.
    CallerIdRefused,
    /// A browser connected by ICE, but its DTLS handshake failed.
    DtlsFailed,
    /// A hold ended, after so many seconds.
    Held,
    /// No connectivity check of a browser arrived.
    IceFailed,
    /// Keys that somebody pressed were dropped.
    KeysLost,
    /// An INVITE of more than 1,300 bytes got no response over UDP.
    LargeUnanswered,
    /// A call of half a minute or more ended, after so many seconds.
    Lasted,
    /// The same for four minutes or more, so that short calls do not crowd these out.
    LastedLong,
    /// The peer accepted the re-INVITE of a move, but sent no media to the new POP.
    MovedWithoutMedia,
    /// No RTP has ever arrived, though the peer may send.
    NoPackets,
    /// One side could not use the session description of the other.
    NotAcceptable,
    /// The peer did not refresh the session.
    SessionExpired,
    /// Any other INVITE got no response.
    SmallUnanswered,
    /// RTP comes only from an address that may not send.
    Stranger,
    /// The call came to a POP that takes none.
    TurnedAway,
    /// RTP comes only with a payload type that was not agreed on.
    UnknownCodec,
    /// A browser's certificate was not the one in its description.
    WrongFingerprint,
    /// RTP comes, but not protected with the key that was agreed on.
    WrongKey,
}

impl Symptom {
    pub const fn name(self) -> &'static str {
        match self {
            Self::AckMissing => "ack_missing",
            Self::AppFailed => "app_failed",
            Self::CallerIdRefused => "caller_id_refused",
            Self::DtlsFailed => "dtls_failed",
            Self::Held => "held",
            Self::IceFailed => "ice_failed",
            Self::KeysLost => "keys_lost",
            Self::LargeUnanswered => "large_unanswered",
            Self::Lasted => "lasted",
            Self::LastedLong => "lasted_long",
            Self::MovedWithoutMedia => "moved_without_media",
            Self::NoPackets => "no_packets",
            Self::NotAcceptable => "not_acceptable",
            Self::SessionExpired => "session_expired",
            Self::SmallUnanswered => "small_unanswered",
            Self::Stranger => "stranger",
            Self::TurnedAway => "turned_away",
            Self::UnknownCodec => "unknown_codec",
            Self::WrongFingerprint => "wrong_fingerprint",
            Self::WrongKey => "wrong_key",
        }
    }
}
