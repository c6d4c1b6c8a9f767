//! The check of opening hours, with its remarks printed.

use anyhow::Result;

use crate::table::note;

pub fn check(hours: &str) -> Result<()> {
    mesh_formats::hours::check(hours)?.iter().for_each(|remark| note(remark));
    Ok(())
}
