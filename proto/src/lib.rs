//! Everything that crosses a Voxmesh process boundary: schemas, ids, numbers, time, datagrams.
//!
//! Pure: no clock, socket, disk or RNG. The gRPC clients and servers are behind the feature
//! `grpc`, which only shells switch on.

pub mod apps;
pub mod calendar;
pub mod caps;
pub mod centre;
pub mod cidr;
pub mod destination;
pub mod dialling;
pub mod e164;
pub mod emergency;
#[cfg(feature = "messages")]
pub mod engine_error;
pub mod g711;
pub mod hours;
pub mod id;
pub mod identity;
pub mod legacy_wording;
pub mod menu;
pub mod numbering;
pub mod overlay;
pub mod prices;
pub mod profile;
pub mod recording;
pub mod revoked;
pub mod revoked_users;
pub mod schema;
pub mod screening;
pub mod short_codes;
mod sickness;
pub mod site;
pub mod sound;
pub mod spelling;
pub mod symptom;
pub mod time;
pub mod token_key;
pub mod violation;

macro_rules! generated {
    ($(#[$doc:meta])* $name:ident, $package:literal) => {
        $(#[$doc])*
        #[allow(
            unreachable_pub,
            unused_qualifications,
            elided_lifetimes_in_paths,
            clippy::all,
            clippy::allow_attributes_without_reason,
            clippy::indexing_slicing,
            clippy::unwrap_used,
            clippy::too_many_lines,
            reason = "generated code"
        )]
        pub mod $name {
            include!(concat!(env!("OUT_DIR"), "/", $package, ".rs"));
        }
    };
}

/// Generated packages, nested as their names are, because they refer to each other by path.
pub mod voxmesh {
    pub mod control {
        generated! {
            /// The control plane's public API (`schema/voxmesh/control/v1`).
            v1, "voxmesh.control.v1"
        }
    }
    pub mod call {
        generated! {
            /// Call signaling between POPs (`schema/voxmesh/call/v1`).
            v1, "voxmesh.call.v1"
        }

        impl std::fmt::Debug for v1::WebRtcState {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct("WebRtcState").field("ssrcs", &self.ssrcs).finish_non_exhaustive()
            }
        }

        impl std::fmt::Debug for v1::SdesState {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct("SdesState").finish_non_exhaustive()
            }
        }
    }
    pub mod raft {
        generated! {
            /// Between control nodes, and the log (`schema/voxmesh/raft/v1`).
            v1, "voxmesh.raft.v1"
        }
    }
}

pub use voxmesh::call::v1 as call;
pub use voxmesh::control::v1 as control;
pub use voxmesh::raft::v1 as raft;
