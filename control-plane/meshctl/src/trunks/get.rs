//! `meshctl trunks get`

use anyhow::Result;
use meshctl_client::documents::TrunkDoc;
use meshctl_client::profile::ProfileDoc;
use meshctl_client::table::{Printer, or_dash};
use proto::control::Trunk;
use proto::profile::settings::{self, Slot};

/// Prints all settings; their JSON is a file for `trunks put`.
pub(super) fn show(mut trunk: Trunk, printer: &Printer) -> Result<()> {
    let doc = TrunkDoc { profile: ProfileDoc::of(&trunk, |_| true), ..trunk.clone().into() };
    let mut rows = Vec::new();
    for setting in settings::all().filter(|setting| !setting.key.ends_with(".password")) {
        let slot = setting.slot(&mut trunk);
        let mark = if slot.is_default() { "" } else { "*" };
        let values = match slot {
            Slot::Number(0) => vec!["default".to_owned()],
            Slot::Text(text) if text.contains('\n') => {
                vec![format!("({} lines)", text.lines().count())]
            }
            Slot::Texts(rules) if rules.iter().any(|rule| rule.contains(' ')) => rules.clone(),
            slot => vec![or_dash(slot.text())],
        };
        rows.extend(values.into_iter().map(|value| vec![setting.key.into(), mark.into(), value]));
    }
    printer.list(&doc, &["KEY", "SET", "VALUE"], &rows)
}
