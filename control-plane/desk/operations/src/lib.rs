//! desk's features for running a centre: campaigns, workforce planning, reports, privacy and backups.

pub mod backup;
pub mod copy;

use desk_platform::cfg_if;

cfg_if::features! { if #[cfg(true)] {
    pub mod campaigns;
    mod setup;
    mod workforce;
    pub mod reports;
    pub mod live;
    pub mod privacy;
}}
