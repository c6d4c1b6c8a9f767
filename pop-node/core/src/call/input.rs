//! The inputs of a half, grouped by source.

use pop_media::media::BrowserFault;
use pop_media::rtp::telephone_event::Key;
use pop_media::srtp::SrtpKeys;
use pop_sip::sip::{ClientTx, FailReason, Flow, Request, Response, ServerTx};
use proto::call::Cause;
use proto::call::call_message::Kind;
use proto::time::Instant;

use crate::resources::{Link, Resolved};

#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a box would cost each SIP message an allocation")]
pub(crate) enum Input {
    Sip(SipInput),
    /// The other half sent a message.
    Far(Kind),
    Link(LinkInput),
    Media(MediaInput),
    Takeover(TakeoverInput),
    /// The host name of the trunk was looked up.
    Resolved(Resolved),
    Shutdown,
    Timeout,
}

/// What the leg's SIP peer did, or failed to do.
#[derive(Debug)]
pub(crate) enum SipInput {
    Request { tx: ServerTx, flow: Flow, request: Request },
    Response { tx: ClientTx, response: Response },
    Failed { tx: ClientTx, reason: FailReason },
    Cancelled { tx: ServerTx, causes: Vec<Cause> },
    Ack { tx: ServerTx, request: Request },
    AckMissing { tx: ServerTx },
    PrackMissing { tx: ServerTx },
}

#[derive(Debug)]
pub(crate) enum LinkInput {
    /// The stream to the other half broke, or its POP is lost.
    Lost,
    /// A link that the half waited for is up.
    Up,
    /// A message on one of the further links of a program or a transfer. `None` says that the link is lost.
    SecondaryLink { link: Link, message: Option<Box<Kind>> },
}

/// What the media plane reports about the leg.
#[derive(Debug)]
pub(crate) enum MediaInput {
    /// The media port is ours.
    Opened,
    /// Another program has the media port.
    PortTaken,
    FirstPacket,
    /// The peer's media stopped although it may send.
    Silent,
    /// The other party pressed a key in RTP, and the peer gets it by INFO.
    Key(Key),
    /// A browser's handshake ended with these keys.
    BrowserKeys(Box<SrtpKeys>),
    BrowserFailed(BrowserFault),
}

/// A decision about a half that moves between POPs.
#[derive(Debug)]
pub(crate) enum TakeoverInput {
    /// The half goes on at another POP.
    Moved,
    /// The half was offered to another POP and stays here, so its peer is re-INVITEd back.
    HandoverFailed,
    /// The rescue of the half was abandoned at this POP, which hangs up on the peer.
    HandoverAbandoned,
    /// The POP that offered the half has ended its call and billed it.
    Withdrawn,
    /// The peer answers nothing here, and follows to no other POP.
    PeerUnreachable,
    /// The half has to leave the inherited addresses of another POP at this time.
    ReturnToOwnAddress(Instant),
    /// An operator gave up the halves that wait for their re-INVITE.
    Aborted,
    /// The carrier's rate allows the re-INVITE that had to wait.
    MayReinvite,
    /// The flows to the devices of its account may have changed.
    PhoneMoved,
}
