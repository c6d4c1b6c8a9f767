//! Asterisk sends itself a page by T.38, in at fra1 and out at iad1.

use anyhow::{Context, ensure};
use tests::peers::asterisk::Pbx;
use tests::peers::config::Values;
use tests::scene::IAD;

use super::{Stage, connect, flags, words};
use crate::machine::TIMEOUT;
use crate::run;

/// Returns a short striped page as an uncompressed TIFF, 1,728 dots wide at 204 by 98 to the inch.
fn draw_page() -> Vec<u8> {
    const ROWS: u32 = 40;
    let (short, long, ratio) = (3, 4, 5);
    let tags: [(u16, u16, u32); 11] = [
        (256, long, 1_728),
        (257, long, ROWS),
        (258, short, 1),
        (259, short, 1),
        (262, short, 0),
        (273, long, 162),
        (278, long, ROWS),
        (279, long, ROWS * 216),
        (282, ratio, 146),
        (283, ratio, 154),
        (296, short, 2),
    ];
    let mut file = b"II*\0\x08\0\0\0\x0b\0".to_vec();
    for (tag, kind, value) in tags {
        file.extend(
            [tag, kind, 1, 0].into_iter().flat_map(u16::to_le_bytes).chain(value.to_le_bytes()),
        );
    }
    file.extend([0, 204, 1, 98, 1].into_iter().flat_map(u32::to_le_bytes));
    file.extend((0..ROWS * 216).map(|byte| if byte % 24 < 12 { 0_u8 } else { 0xff }));
    file
}

#[test]
fn a_page_crosses_two_pops_by_t38() {
    run(async {
        let stage = Stage::start().await?;
        let scene = &stage.scene;
        let dir = stage.scene.mesh.dir();
        connect(
            scene,
            "fax",
            IAD,
            &[flags("iad1", stage.peer), words("--set media.t38=true")].concat(),
        )
        .await?;
        let mut pbx = Pbx::start_as(
            dir,
            "fax",
            stage.peer,
            Values::default().with("next", scene.sip("fra1")?),
        )
        .await?;
        let page = dir.join("page.tiff").display().to_string();
        let channel = format!("PJSIP/{IAD}@mesh");
        std::fs::write(&page, draw_page())?;
        pbx.act("Originate", &[("Channel", &channel), ("Application", "SendFAX"), ("Data", &page)])
            .await?;
        let received = pbx.event("ReceiveFAX").await;
        let log = std::fs::read_to_string(pbx.log())?;
        let received = received.with_context(|| log.clone())?;
        ensure!(received["PagesTransferred"] == "1", "{received:?}\n{log}");
        ensure!(log.matches("udptl t38").count() >= 4, "it went as sound:\n{log}");
        scene.idle(TIMEOUT).await
    });
}
