//! The README's first command.

use std::process::Command;

use anyhow::Result;
use chaos::lab::bin_dir;

#[test]
fn every_call_survives_the_loss_of_a_region() -> Result<()> {
    let arguments = ["demo", "--once", "--calls", "6"];
    let output = Command::new(bin_dir()?.join("chaos")).args(arguments).output()?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}");
    for part in ["6 of 6 calls survived.", "Their audio gap: ", "docs/tutorial.md"] {
        assert!(text.contains(part), "{part:?} is missing:\n{text}");
    }
    Ok(())
}
