//! What desk computes for campaigns, workforce planning and sentiment. It has no I/O.

pub mod adherence;
pub mod congestion;
pub mod erlang;
pub mod forecast;
pub mod linear;
pub mod machines;
pub mod pacing;
pub mod roster;
pub mod zones;

/// Planning counts in half hours since 1970, which it calls slots.
pub const SLOT_MS: i64 = 1_800_000;

fn local_time(slot: i64, zone: &jiff::tz::TimeZone) -> jiff::civil::DateTime {
    zone.to_datetime(jiff::Timestamp::from_millisecond(slot * SLOT_MS).unwrap_or_default())
}

/// Returns the first slot that begins on a day.
pub fn first_slot(day: jiff::civil::Date, zone: &jiff::tz::TimeZone) -> i64 {
    let start =
        day.to_zoned_datetime(zone.clone()).map_or(0, |start| start.timestamp().as_millisecond());
    (start + SLOT_MS - 1).div_euclid(SLOT_MS)
}
