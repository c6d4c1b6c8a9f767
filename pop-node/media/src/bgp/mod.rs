//! What the POP's own routers know from BGP about the routes to other POPs.
//!
//! Input is BMP (RFC 7854): [`Reassembly`] splits a router's stream into [`Frame`]s, the shell
//! parses the BGP messages in them, and [`Bgp`] keeps the routes that cover a watched address.
//! Output is a [`Hint`] for each upstream and address: risk in R, copies, drain and transit ASes.
//! BGP only supplements measurement (43 % of path failures do not show in it). So missing data
//! never counts against a path, and a feed that is lost or implausible ([`DistrustReason`]) is forgotten.
//!
//! Routes for a newly watched address were not kept, so the station closes its sessions, and the
//! routers reconnect and send everything again. Until then the earlier routes are held ([`table`]).
//!
//! RPKI caches say which AS may originate a prefix ([`Rtr`], RFC 8210). An invalid route
//! ([`Validity`]) is avoided while another upstream has a route.
//!
//! In the other direction, [`Announcer`] decides whether routers announce the POP's own prefixes.
//!
//! Deliberately not here: sockets and the BGP parser (the shell); path selection (`overlay`);
//! routes to carriers, which the kernel chooses; a BGP session of our own, because routers speak
//! BMP.

mod announce;
mod feed_check;
mod frame;
mod hint;
mod message;
mod reachability;
mod report;
mod router;
mod rpki;
mod rtr;
#[cfg(test)]
mod rtr_tests;
mod station;
mod table;
#[cfg(test)]
mod tests;

pub use announce::{Announcement, Announcer, PairPoll, ServiceState};
pub use feed_check::DistrustReason;
pub use frame::{Frame, FrameError, Kind, MESSAGE_BYTES_MAX, PeerHeader, PeerKey, Reassembly, Rib};
pub use hint::{Drain, Hint, Reason};
pub use message::{Attributes, Community, Message, Nlri, Update};
pub use proto::cidr::Prefix;
pub use report::{FeedState, NeighborReport, ReachabilityReport, Report, RouterReport};
pub use router::Ignored;
pub use rpki::{Validity, Vrp, Vrps};
pub use rtr::{Pdu, Query, Rtr, RtrCloseReason, RtrReport, State, Timing};
pub use station::{Bgp, BgpConfig, BmpCloseReason, Event, Neighbor, Policy, Session};
