//! The IVR menu of the drills, and each caller's script: listen to a greeting, choose one of three
//! prompts, type a unique code, and get a closing prompt.

use crate::endpoint::prompts::Prompts;
use crate::lab::web::Request;

pub(super) const NUMBER: &str = "+493290000000";
pub(super) const GREETING: usize = 0;
pub(super) const THANKS: usize = 4;

pub(super) fn write_page(prompts: &Prompts, request: &Request) -> Vec<u8> {
    let play = |prompt: String| format!("<Play loop='0'>/{prompt}.wav</Play>");
    let gather = |keys: u8, action: &str, prompt: String| {
        format!(
            "<Gather numDigits='{keys}' timeout='3600' action='{action}'>{}</Gather>",
            play(prompt)
        )
    };
    let verbs = match request.path.as_str() {
        "/start" => {
            format!("<Start><Recording/></Start>{}", gather(1, "/choice", GREETING.to_string()))
        }
        "/choice" => gather(4, "/code", request.field("Digits")),
        "/code" => play(THANKS.to_string()),
        path => return prompts.file(path).unwrap_or_default(),
    };
    format!("<Response>{verbs}</Response>").into_bytes()
}

/// What one caller does, by the number of its call.
#[derive(Debug, Clone, Copy)]
pub(super) struct Script(pub(super) u32);

impl Script {
    pub(super) fn calling_number(self) -> String {
        format!("+49319{:07}", self.0)
    }

    /// The key that it presses, and the prompt that it leads to.
    pub(super) const fn choice(self) -> usize {
        1 + self.0 as usize % 3
    }

    /// The fault comes in the middle of its code, whose first key has ended the prompt.
    pub(super) const fn is_typing(self) -> bool {
        self.0 % 4 == 3
    }

    /// What it types of its code before the fault, and after it.
    pub(super) fn code(self) -> [String; 2] {
        let mut before = (1_234 + self.0).to_string();
        let after = before.split_off(if self.is_typing() { 2 } else { 0 });
        [before, after]
    }
}
