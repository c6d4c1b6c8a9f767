//! The console leads a new user to faults that they do not know.

use std::time::Instant;

use anyhow::{Context, ensure};
use chaos::demo::Console;
use chaos::peers::browser::{BrowserOptions, Engine};
use chaos::wait::eventually;
use tests::console::{check_no_errors, open, save_screenshots, shows};

use super::ward::Ward;
use super::{TIMEOUT, run_apart, ten_causes};

/// The code and the last part of the title, such as `trunk t1 at fra1`, of each card with a fix.
const CARDS: &str = "[...document.querySelectorAll('.card:has(.fix)')]
    .filter((card) => card.querySelector('.fix').innerText.trim())
    .map((card) => [card.querySelector('code').innerText, card.querySelector('h2').innerText.split(': ').pop()])";
const SHOW_MORE: &str = "[...document.querySelectorAll('main button')]
    .filter((button) => button.innerText === 'Show more').map((button) => button.click()).length";

#[test]
fn long_the_findings_page_shows_ten_faults_and_their_fixes_within_a_minute() {
    let (seed, causes) = ten_causes();
    run_apart(async {
        let mut ward = Ward::large().await?;
        let mut console = Console::start(&ward.mesh, &[])?;
        let browser = BrowserOptions::new(Engine::Chromium).start(ward.mesh.dir()).await?;
        let page = open(&browser, &console.link().await?).await?;
        shows(&page, "Active calls").await?;
        let began = Instant::now();
        let mut unseen = Vec::new();
        for code in causes {
            unseen.push((code, ward.plant(code).await?));
        }
        shows(&page, r"Overview.*\d+ findings").await?;
        page.click("main a[href='/findings']").await?;
        let found = eventually("the page shows every fault", TIMEOUT, async || {
            page.eval::<usize>(SHOW_MORE).await?;
            for [shown, title] in page.eval::<Vec<[String; 2]>>(CARDS).await? {
                let is_at = |place: &str| title.split(' ').any(|word| word == place);
                unseen.retain(|(code, place)| *code != shown || !is_at(place));
            }
            Ok(unseen.is_empty().then_some(()))
        });
        found.await.with_context(|| format!("seed {seed}: not shown: {unseen:?}"))?;
        let took = began.elapsed();
        println!("seed {seed}: all shown {took:.0?} after the first was planted");
        ensure!(took <= TIMEOUT);
        save_screenshots(&page, "ten-faults").await?;
        check_no_errors(&page).await
    });
}
