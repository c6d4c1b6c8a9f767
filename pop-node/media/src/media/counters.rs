//! What the media plane counts, and why it drops.

use super::BrowserFault;
use super::histogram::{Histogram, HistogramMetric};
use super::measure::{Point, Rating, RatingScope, SilenceCause, StreamChange};
use super::offload::StopCause;
use crate::srtp::SrtpError;

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $label:literal),* $(,)?) => {
        /// Each reason has a counter.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum DropReason {
            $($(#[$doc])* $name),*
        }

        impl DropReason {
            /// They are in the order of their counters.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Metrics use this name as a label.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $label),* }
            }
        }
    };
}

reasons! {
    /// On the shared port it could belong to several legs, so it is given to none.
    AmbiguousSource = "ambiguous_source",
    /// The encoder or decoder refused it.
    CodecFailed = "codec_failed",
    DuplicateDatagram = "duplicate_datagram",
    /// Its phone sent the key in two ways, such as by INFO and in RTP.
    DuplicateKey = "duplicate_key",
    /// The STUN and DTLS of a browser exceeded the rate limit.
    HandshakeFlood = "handshake_flood",
    /// Too many keys wait to be played.
    KeysFull = "keys_full",
    /// Its far side is not connected (yet).
    NotConnected = "not_connected",
    /// Our side of the leg may not receive now (hold).
    NotReceiving = "not_receiving",
    /// The leg it should leave by may not send now (hold).
    NotSending = "not_sending",
    /// We do not know where the peer of the leg is (yet).
    NoRemote = "no_remote",
    /// The far side does not take comfort noise: it hears silence instead.
    NoComfortNoise = "no_comfort_noise",
    /// The far side did not agree on telephone events.
    NoTelephoneEvent = "no_telephone_event",
    MalformedDatagram = "malformed_datagram",
    MalformedRtcp = "malformed_rtcp",
    MalformedRedundancy = "malformed_redundancy",
    MalformedRtp = "malformed_rtp",
    /// The peer is being played the tones of a key instead.
    PlayingKey = "playing_key",
    /// It is already in the playout buffer, or already played.
    PlayoutDuplicate = "playout_duplicate",
    PlayoutFull = "playout_full",
    /// Its time to be played was over.
    PlayoutLate = "playout_late",
    /// RTCP exceeded the rate limit.
    RtcpFlood = "rtcp_flood",
    /// The SRTCP packet is a replay, or older than the replay window.
    SrtcpReplayed = "srtcp_replayed",
    /// SRTCP was not protected with the key agreed on, or changed on the way.
    SrtcpTag = "srtcp_tag",
    /// The key of an SRTP leg protected as many packets as it may.
    SrtpKeyUsedUp = "srtp_key_used_up",
    /// The SRTP packet is a replay, or older than the replay window.
    SrtpReplayed = "srtp_replayed",
    /// It would have used a packet index of an SRTP leg twice, and with it a key stream.
    SrtpReused = "srtp_reused",
    /// It was not protected with the key agreed on, or changed on the way.
    SrtpTag = "srtp_tag",
    /// Its sequence number is far from those of its source.
    StraySequence = "stray_sequence",
    /// A newer stream or address of the peer has replaced its own.
    Superseded = "superseded",
    /// It is larger than a datagram or packet may be.
    TooLarge = "too_large",
    /// Output waited too long to be fetched.
    TransmitFull = "transmit_full",
    /// STUN for a browser's leg is no check that names its ICE credentials.
    UnknownIceUser = "unknown_ice_user",
    UnknownLeg = "unknown_leg",
    UnknownPayloadType = "unknown_payload_type",
    /// There is no such overlay stream (the call may have just ended).
    UnknownStream = "unknown_stream",
    /// The stream belongs to another POP than the one which sent the datagram.
    WrongPeer = "wrong_peer",
    /// A datagram that a POP passed on was not made by the POP that it names.
    ForgedSender = "forged_sender",
    NoPath = "no_path",
    /// It is not from the address the leg is latched to.
    WrongSource = "wrong_source",
}

impl From<SrtpError> for DropReason {
    fn from(error: SrtpError) -> Self {
        match error {
            SrtpError::Tag => Self::SrtpTag,
            SrtpError::Replayed => Self::SrtpReplayed,
            SrtpError::Malformed => Self::MalformedRtp,
            SrtpError::NoRoom => Self::TooLarge,
            SrtpError::Reused => Self::SrtpReused,
            SrtpError::KeyUsedUp => Self::SrtpKeyUsedUp,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Drops([u64; DropReason::ALL.len()]);

impl Default for Drops {
    fn default() -> Self {
        Self([0; DropReason::ALL.len()])
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Counters {
    pub rtp_received: u64,
    pub rtp_sent: u64,
    /// The part of both that the kernel has relayed.
    pub kernel_relayed: u64,
    /// Streams that were left to user space for a while, because the kernel relayed too few of their packets.
    pub kernel_suspensions: u64,
    pub(super) kernel_stops: [u64; StopCause::ALL.len()],
    pub rtcp_received: u64,
    pub rtcp_sent: u64,
    pub datagrams_received: u64,
    pub datagrams_sent: u64,
    /// Another path had brought the frames of these overlay datagrams before.
    pub copies_received: u64,
    /// Overlay datagrams forwarded from one POP to another.
    pub datagrams_passed: u64,
    pub frames_received: u64,
    pub frames_sent: u64,
    pub transcoded: u64,
    /// Frames synthesized because their packet was missing at its playout time.
    pub concealed: u64,
    /// Lost frames that were played or forwarded from the copy in the next packet.
    pub repaired: u64,
    /// Noise was suppressed in this many frames of 10 ms.
    pub suppressed: u64,
    /// Frames of 10 ms left without noise suppression because the media thread was too busy.
    pub suppression_skipped: u64,
    /// SRTP packets that were authenticated and decrypted.
    pub srtp_opened: u64,
    pub srtp_protected: u64,
    /// SRTCP packets that were authenticated and decrypted.
    pub srtcp_opened: u64,
    pub srtcp_protected: u64,
    /// Legs did not receive these packets, which are counted as their 5 s end.
    pub lost: u64,
    /// DTLS handshakes of browsers that ended with the right fingerprint.
    pub browser_handshakes: u64,
    browser_faults: [u64; BrowserFault::ALL.len()],
    pub(super) changes: [u64; StreamChange::ALL.len()],
    pub(super) silences: [u64; SilenceCause::ALL.len()],
    pub(super) ratings: [[u64; Rating::ALL.len()]; RatingScope::ALL.len()],
    /// One is for legs, and one for streams from other POPs.
    spread: [Histogram; 2],
    dropped: Drops,
}

impl Counters {
    pub fn dropped(&self, reason: DropReason) -> u64 {
        self.dropped.0.get(reason as usize).copied().unwrap_or(0)
    }

    pub fn browser_faults(&self, fault: BrowserFault) -> u64 {
        self.browser_faults.get(fault as usize).copied().unwrap_or(0)
    }

    pub(super) fn count_browser_fault(&mut self, fault: BrowserFault) {
        if let Some(count) = self.browser_faults.get_mut(fault as usize) {
            *count += 1;
        }
    }

    pub fn kernel_stops(&self, cause: StopCause) -> u64 {
        self.kernel_stops.get(cause as usize).copied().unwrap_or(0)
    }

    pub(super) fn count_kernel_stop(&mut self, cause: StopCause) {
        if let Some(count) = self.kernel_stops.get_mut(cause as usize) {
            *count += 1;
        }
    }

    pub fn changes(&self, change: StreamChange) -> u64 {
        self.changes.get(change as usize).copied().unwrap_or(0)
    }

    /// Returns how many silences with this cause were reported.
    pub fn silences(&self, cause: SilenceCause) -> u64 {
        self.silences.get(cause as usize).copied().unwrap_or(0)
    }

    /// Returns how many periods of 5 s had this rating.
    pub fn ratings(&self, of: RatingScope, rating: Rating) -> u64 {
        let row = self.ratings.get(of as usize);
        row.and_then(|row| row.get(rating as usize)).copied().unwrap_or(0)
    }

    /// Returns how the 5 s of legs, or of streams from other POPs, are spread: bounds, and how many were up
    /// to each. Nothing is measured of calls as a whole.
    pub fn spread(
        &self,
        of: RatingScope,
        what: HistogramMetric,
    ) -> impl Iterator<Item = (f64, u64)> {
        self.spread.get(of as usize).into_iter().flat_map(move |spread| spread.up_to(what))
    }

    /// Returns the sum of the values that [`Self::spread`] counts.
    pub fn spread_sum(&self, of: RatingScope, what: HistogramMetric) -> f64 {
        self.spread.get(of as usize).map_or(0.0, |spread| spread.sum(what))
    }

    /// Rates 5 s of a leg, or of a stream from another POP.
    pub(super) fn measure(&mut self, of: RatingScope, point: &Point) {
        if let Some(spread) = self.spread.get_mut(of as usize) {
            spread.count(point);
        }
        if let Some(mos) = point.mos {
            self.rate(of, mos);
        }
    }

    pub(super) fn rate(&mut self, of: RatingScope, mos: f64) {
        let row = self.ratings.get_mut(of as usize);
        if let Some(count) = row.and_then(|row| row.get_mut(Rating::of(mos) as usize)) {
            *count += 1;
        }
    }

    pub(super) fn change(&mut self, change: StreamChange) {
        if let Some(count) = self.changes.get_mut(change as usize) {
            *count += 1;
        }
    }

    pub(super) fn silence(&mut self, cause: SilenceCause) {
        if let Some(count) = self.silences.get_mut(cause as usize) {
            *count += 1;
        }
    }

    pub fn add(&mut self, other: &Self) {
        let Self {
            rtp_received,
            rtp_sent,
            kernel_relayed,
            kernel_suspensions,
            kernel_stops,
            rtcp_received,
            rtcp_sent,
            datagrams_received,
            datagrams_sent,
            frames_received,
            frames_sent,
            transcoded,
            concealed,
            repaired,
            suppressed,
            suppression_skipped,
            srtp_opened,
            srtp_protected,
            srtcp_opened,
            srtcp_protected,
            copies_received,
            datagrams_passed,
            changes,
            silences,
            ratings,
            spread,
            lost,
            dropped,
            browser_handshakes,
            browser_faults,
        } = self;
        *rtp_received += other.rtp_received;
        *rtp_sent += other.rtp_sent;
        *kernel_relayed += other.kernel_relayed;
        *kernel_suspensions += other.kernel_suspensions;
        kernel_stops.iter_mut().zip(other.kernel_stops).for_each(|(sum, more)| *sum += more);
        *rtcp_received += other.rtcp_received;
        *rtcp_sent += other.rtcp_sent;
        *datagrams_received += other.datagrams_received;
        *datagrams_sent += other.datagrams_sent;
        *frames_received += other.frames_received;
        *frames_sent += other.frames_sent;
        *transcoded += other.transcoded;
        *concealed += other.concealed;
        *repaired += other.repaired;
        *suppressed += other.suppressed;
        *suppression_skipped += other.suppression_skipped;
        *srtp_opened += other.srtp_opened;
        *srtp_protected += other.srtp_protected;
        *srtcp_opened += other.srtcp_opened;
        *srtcp_protected += other.srtcp_protected;
        *copies_received += other.copies_received;
        *datagrams_passed += other.datagrams_passed;
        *lost += other.lost;
        *browser_handshakes += other.browser_handshakes;
        browser_faults.iter_mut().zip(other.browser_faults).for_each(|(sum, more)| *sum += more);
        dropped.0.iter_mut().zip(other.dropped.0).for_each(|(sum, more)| *sum += more);
        changes.iter_mut().zip(other.changes).for_each(|(sum, more)| *sum += more);
        silences.iter_mut().zip(other.silences).for_each(|(sum, more)| *sum += more);
        spread.iter_mut().zip(&other.spread).for_each(|(sum, more)| sum.add(more));
        let rows = ratings.iter_mut().zip(other.ratings);
        let all = rows.flat_map(|(row, other)| row.iter_mut().zip(other));
        all.for_each(|(sum, more)| *sum += more);
    }

    pub(super) fn drop(&mut self, reason: DropReason) {
        self.drop_many(reason, 1);
    }

    pub(super) fn drop_many(&mut self, reason: DropReason, count: u64) {
        if let Some(counter) = self.dropped.0.get_mut(reason as usize) {
            *counter += count;
        }
    }
}
