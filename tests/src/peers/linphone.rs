//! linphone's console client, as `tests/peers/linphone` configures it. It plays a tone, records what it
//! hears, and reads its commands from a named pipe.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use chaos::peers::{check_installed, tone, write_wav};
use chaos::process::{Process, start_in};

use super::config::Values;

const TONE_SECONDS: usize = 90;

/// A phone that runs.
#[derive(Debug)]
pub struct Linphone {
    process: Process,
    keyboard: File,
    dir: PathBuf,
}

impl Linphone {
    /// Commands may be typed at once; they wait until it has started.
    pub fn start(dir: &Path, hz: u16, values: &Values) -> Result<Self> {
        check_installed("linphonec", "linphone-cli")?;
        values.write("linphone", dir)?;
        // Without this directory it has no database, and crashes at its first message.
        std::fs::create_dir_all(dir.join(".local/share/linphone"))?;
        write_wav(&dir.join("tone.wav"), 8_000, tone(hz, 8_000).repeat(TONE_SECONDS))?;
        std::process::Command::new("mkfifo").arg(dir.join("keyboard")).status()?;
        let keyboard = File::options().read(true).write(true).open(dir.join("keyboard"))?;
        let line =
            "unset XDG_DATA_HOME XDG_CONFIG_HOME; exec linphonec -d 6 -c linphonerc <keyboard";
        let process = start_in(dir, "linphone", "sh", vec!["-c".into(), line.into()])?;
        let mut phone = Self { process, keyboard, dir: dir.to_owned() };
        phone.command("soundcard use files\nplay tone.wav\nrecord heard.wav")?;
        Ok(phone)
    }

    /// Types a line: `call URI`, `answer`, `transfer URI`, `chat URI TEXT`…
    pub fn command(&mut self, line: &str) -> Result<()> {
        self.process.check()?;
        Ok(self.keyboard.write_all(format!("{line}\n").as_bytes())?)
    }

    /// Where its output goes, with each SIP message.
    pub fn log(&self) -> &Path {
        self.process.log()
    }

    /// The recording of what it hears.
    pub fn heard(&self) -> PathBuf {
        self.dir.join("heard.wav")
    }
}
