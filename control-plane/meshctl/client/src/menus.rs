//! Menu files.

use std::path::Path;

use anyhow::{Context as _, Result, anyhow};
use mesh_formats::menu::MenuFile;
use proto::control::Menu;

pub fn read(file: &Path) -> Result<Menu> {
    let menu = Menu::from(crate::documents::read::<MenuFile>(file)?);
    control_core::command::check_menu(&menu).map_err(|why| anyhow!("{}: {why}", file.display()))?;
    for step in &menu.steps {
        crate::hours::check(&step.hours)
            .with_context(|| format!("{}: step {}", file.display(), step.name))?;
    }
    Ok(menu)
}
