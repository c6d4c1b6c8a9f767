//! The rows of the inventory of numbers.

use super::*;

fn pick(pool: &str) -> Option<c::NumberPick> {
    let shelf = Some(c::Shelf { pool: pool.into(), ..<_>::default() });
    Some(c::NumberPick { shelf, count: 1, ..<_>::default() })
}

pub(super) fn rows() -> Vec<Row> {
    vec![
        write!(
            "Numbers/Import",
            Ok(()),
            "e164[0]",
            c::ImportNumbersRequest {
                pool: "p".into(),
                e164: vec!["+4930901899".into()],
                ..<_>::default()
            },
            c::ImportNumbersRequest {
                pool: "p".into(),
                e164: vec!["030".into()],
                ..<_>::default()
            }
        ),
        write!(
            "Numbers/ImportBlocks",
            Ok(()),
            "blocks[0].first",
            c::ImportBlocksRequest { blocks: vec![block("+4989901800")], ..<_>::default() },
            c::ImportBlocksRequest { blocks: vec![block("089")], ..<_>::default() }
        ),
        read!(
            "Numbers/CheckImport",
            Ok(()),
            "blocks[0].count",
            c::CheckImportRequest { blocks: vec![block(NUMBER)], ..<_>::default() },
            c::CheckImportRequest { blocks: vec![block("+33999999999")], ..<_>::default() }
        ),
        write!(
            "Numbers/UnimportBlocks",
            GONE,
            "blocks[0].first",
            c::UnimportBlocksRequest { blocks: vec![block(NUMBER)], options: None },
            c::UnimportBlocksRequest { blocks: vec![block("089")], options: None }
        ),
        write!(
            "Numbers/MoveBlocks",
            GONE,
            "pool",
            c::MoveBlocksRequest { blocks: vec![block(NUMBER)], pool: "q".into(), options: None },
            c::MoveBlocksRequest { blocks: vec![block(NUMBER)], ..<_>::default() }
        ),
        write!(
            "Numbers/Allocate",
            GONE,
            "tenant",
            c::AllocateNumberRequest { tenant: "acme".into(), which: named(), ..<_>::default() },
            c::AllocateNumberRequest { tenant: "A C".into(), which: named(), ..<_>::default() }
        ),
        write!(
            "Numbers/BatchAllocate",
            Err((Code::ResourceExhausted, "POOL_EXHAUSTED")),
            "tenant",
            c::BatchAllocateRequest { tenant: "acme".into(), pick: pick("none"), ..<_>::default() },
            c::BatchAllocateRequest { tenant: "A C".into(), pick: pick("none"), ..<_>::default() }
        ),
        write!(
            "Numbers/Reserve",
            Err((Code::ResourceExhausted, "POOL_EXHAUSTED")),
            "duration_ms",
            c::ReserveNumbersRequest {
                tenant: "acme".into(),
                pick: pick("none"),
                ..<_>::default()
            },
            c::ReserveNumbersRequest {
                tenant: "acme".into(),
                pick: pick("none"),
                duration_ms: u64::MAX,
                ..<_>::default()
            }
        ),
        write!(
            "Numbers/ExtendReservation",
            GONE,
            "reservation_id",
            c::ExtendReservationRequest {
                reservation_id: "res-9".into(),
                tenant: "acme".into(),
                ..<_>::default()
            },
            c::ExtendReservationRequest {
                reservation_id: "res 9".into(),
                tenant: "acme".into(),
                ..<_>::default()
            }
        ),
        write!(
            "Numbers/CancelReservation",
            GONE,
            "tenant",
            c::CancelReservationRequest {
                reservation_id: "res-9".into(),
                tenant: "acme".into(),
                ..<_>::default()
            },
            c::CancelReservationRequest { reservation_id: "res-9".into(), ..<_>::default() }
        ),
        write!(
            "Numbers/Activate",
            GONE,
            "e164",
            c::ActivateNumberRequest {
                e164: NUMBER.into(),
                tenant: "acme".into(),
                ..<_>::default()
            },
            c::ActivateNumberRequest { e164: "1".into(), tenant: "acme".into(), ..<_>::default() }
        ),
        write!(
            "Numbers/Reject",
            GONE,
            "e164",
            c::RejectNumberRequest { e164: NUMBER.into(), ..<_>::default() },
            c::RejectNumberRequest { e164: "1".into(), ..<_>::default() }
        ),
        write!(
            "Numbers/Release",
            GONE,
            "e164",
            c::ReleaseNumberRequest {
                e164: NUMBER.into(),
                tenant: "acme".into(),
                ..<_>::default()
            },
            c::ReleaseNumberRequest { e164: "1".into(), tenant: "acme".into(), ..<_>::default() }
        ),
        write!(
            "Numbers/Suspend",
            GONE,
            "reason",
            c::SuspendNumberRequest {
                e164: NUMBER.into(),
                reason: "abuse".into(),
                ..<_>::default()
            },
            c::SuspendNumberRequest { e164: NUMBER.into(), ..<_>::default() }
        ),
        write!(
            "Numbers/Resume",
            GONE,
            "e164",
            c::ResumeNumberRequest { e164: NUMBER.into(), ..<_>::default() },
            c::ResumeNumberRequest { e164: "1".into(), ..<_>::default() }
        ),
        write!(
            "Numbers/Transfer",
            GONE,
            "to_tenant",
            c::TransferNumberRequest {
                e164: NUMBER.into(),
                from_tenant: "acme".into(),
                to_tenant: "other".into(),
                ..<_>::default()
            },
            c::TransferNumberRequest {
                e164: NUMBER.into(),
                from_tenant: "acme".into(),
                ..<_>::default()
            }
        ),
        write!(
            "Numbers/Update",
            GONE,
            "tenant",
            c::UpdateNumberRequest { e164: NUMBER.into(), tenant: "acme".into(), ..<_>::default() },
            c::UpdateNumberRequest { e164: NUMBER.into(), ..<_>::default() }
        ),
        write!(
            "Numbers/Block",
            Ok(()),
            "reason",
            c::BlockNumbersRequest {
                e164: "+4930901877".into(),
                reason: "test".into(),
                shelf: shelf("p"),
                ..<_>::default()
            },
            c::BlockNumbersRequest {
                e164: "+4930901877".into(),
                shelf: shelf("p"),
                ..<_>::default()
            }
        ),
        write!(
            "Numbers/Unblock",
            GONE,
            "count",
            c::UnblockNumbersRequest { e164: NUMBER.into(), ..<_>::default() },
            c::UnblockNumbersRequest { e164: NUMBER.into(), count: u32::MAX, ..<_>::default() }
        ),
        write!(
            "Numbers/Decommission",
            GONE,
            "count",
            c::DecommissionNumbersRequest { e164: NUMBER.into(), ..<_>::default() },
            c::DecommissionNumbersRequest {
                e164: NUMBER.into(),
                count: u32::MAX,
                ..<_>::default()
            }
        ),
        read!(
            "Numbers/Get",
            GONE,
            "e164",
            c::GetNumberRequest { e164: NUMBER.into(), ..<_>::default() },
            c::GetNumberRequest { e164: "1".into(), ..<_>::default() }
        ),
        read!(
            "Numbers/List",
            Ok(()),
            "page_size",
            c::ListNumbersRequest::default(),
            c::ListNumbersRequest { page_size: u32::MAX, ..<_>::default() }
        ),
        read!(
            "Numbers/ListAvailable",
            Ok(()),
            "pick.prefix",
            c::ListAvailableRequest::default(),
            c::ListAvailableRequest {
                pick: Some(c::NumberPick { prefix: "x".into(), ..<_>::default() }),
                ..<_>::default()
            }
        ),
        read!(
            "Numbers/ListBlocks",
            Ok(()),
            "page_size",
            c::ListBlocksRequest::default(),
            c::ListBlocksRequest { page_size: u32::MAX, ..<_>::default() }
        ),
        read!(
            "Numbers/ListPools",
            Ok(()),
            "read.min_revision",
            c::ListPoolsRequest::default(),
            c::ListPoolsRequest { read: read_without_revision(), ..<_>::default() }
        ),
        read!(
            "Numbers/GetReservation",
            GONE,
            "read.min_revision",
            c::GetReservationRequest { reservation_id: "res-9".into(), ..<_>::default() },
            c::GetReservationRequest { read: read_without_revision(), ..<_>::default() }
        ),
        read!(
            "Numbers/ListReservations",
            Ok(()),
            "page_size",
            c::ListReservationsRequest::default(),
            c::ListReservationsRequest { page_size: u32::MAX, ..<_>::default() }
        ),
        read!(
            "Numbers/SelectCallerId",
            GONE,
            "destination",
            c::SelectCallerIdRequest {
                tenant: "acme".into(),
                destination: NUMBER.into(),
                ..<_>::default()
            },
            c::SelectCallerIdRequest {
                tenant: "acme".into(),
                destination: "1".into(),
                ..<_>::default()
            }
        ),
    ]
}
