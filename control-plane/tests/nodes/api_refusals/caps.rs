//! The rows of caps and destinations.

use super::*;

fn put(destination: &str) -> c::PutCapRequest {
    let cap_id = "all".into();
    let destination = destination.into();
    let cap = Some(c::Cap { cap_id, destination, calls: Some(1), ..<_>::default() });
    c::PutCapRequest { cap, ..<_>::default() }
}

fn edit(subject: &str) -> c::EditDestinationsRequest {
    let edit = Some(c::DestinationEdit { subject: subject.into(), ..<_>::default() });
    c::EditDestinationsRequest { edit, ..<_>::default() }
}

fn claims(id_bytes: usize) -> c::CdrClaims {
    let claims = vec![c::CdrClaim { call_id: vec![7; id_bytes], ..<_>::default() }];
    c::CdrClaims { pop_id: "fra1".into(), claims, wait_seconds: 60, ..<_>::default() }
}

/// It has talk, because a report that changes nothing is answered without the log.
fn report(destination: &str) -> c::CapReport {
    let talk = c::CallingHabit { destination: destination.into(), ..<_>::default() };
    c::CapReport { pop_id: "fra1".into(), talked: vec![talk], ..<_>::default() }
}

pub(super) fn rows() -> Vec<Row> {
    vec![
        write!("Caps/Put", Ok(()), "destination", put("satellite"), put("Atlantis")),
        write!(
            "Caps/Delete",
            GONE,
            "cap_id",
            c::DeleteCapRequest { cap_id: "none".into(), ..<_>::default() },
            c::DeleteCapRequest { cap_id: "a b".into(), ..<_>::default() }
        ),
        read!(
            "Caps/List",
            Ok(()),
            "read.min_revision",
            c::ListRequest::default(),
            c::ListRequest { read: read_without_revision(), ..<_>::default() }
        ),
        read!(
            "Caps/Lease",
            Err((Code::FailedPrecondition, "FENCED")),
            "destination",
            report("DE"),
            report("Atlantis")
        ),
        read!("Billing/Claim", Ok(()), "call_id", claims(16), claims(15)),
        write!("Caps/EditDestinations", GONE, "subject", edit("tenant/none"), edit("none")),
        read!(
            "Caps/ListDestinations",
            Ok(()),
            "page_size",
            c::ListRequest::default(),
            c::ListRequest { page_size: u32::MAX, ..<_>::default() }
        ),
    ]
}
