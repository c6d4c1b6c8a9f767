//! Visits every page in a pseudo-language, provokes the errors of its forms, and looks for English.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::json;
use tests::console::{finish_login, open_blank, save_screenshots};
use tests::desk::{CHAT_SECRET, write_in_chat};

use super::administration::start;

/// Adds the paths of the route tables under a folder. `ID` stands for any second segment.
fn read_routes(folder: &Path, paths: &mut BTreeSet<String>) -> Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            read_routes(&path, paths)?;
        } else if ["routes.ts", "admin.tsx", "main.tsx"].iter().any(|name| path.ends_with(name)) {
            let source = std::fs::read_to_string(path)?;
            let keys = source.split("\": ").filter_map(|before| before.rsplit('"').next());
            paths.extend(keys.filter(|key| key.starts_with('/')).map(str::to_owned));
        }
    }
    Ok(())
}

#[test]
fn no_page_and_no_error_of_a_form_has_untranslated_text() {
    crate::run(async {
        let (_scene, desk, _, browser) = start().await?;
        let page = open_blank(&browser).await?;
        let script = tests::root().join("tests/tests/e2e/desk/languages.js");
        let script = json!({ "source": std::fs::read_to_string(script)? });
        page.command("Page.addScriptToEvaluateOnNewDocument", script).await?;
        page.navigate(&desk.link().await?).await?;
        finish_login(&page).await?;

        let mut routes = BTreeSet::new();
        read_routes(&tests::root().join("control-plane/desk/web/src"), &mut routes)?;
        ensure!(routes.contains("/settings/ID") && routes.contains("/account"), "{routes:?}");
        page.run(&format!("pseudo.prepare({}, {CHAT_SECRET:?})", json!(routes))).await?;
        write_in_chat(&desk, &json!({ "sub": "m1" }), "1", "在吗").await?;
        while page.eval("pseudo.visitNext()").await? {}
        save_screenshots(&page, "desk-pseudo-language").await?;
        let faults: Vec<String> = page.eval("pseudo.faults()").await?;
        ensure!(faults.is_empty(), "{}", faults.join("\n"));
        Ok(())
    });
}
