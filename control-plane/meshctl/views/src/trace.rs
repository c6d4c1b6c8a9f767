//! The SIP messages of a trunk, as a POP reports them.

use serde::{Deserialize, Serialize};

use crate::calls::Step;

#[derive(Deserialize)]
pub struct Page {
    pub messages: Vec<Message>,
    pub cursor: u64,
    pub dropped: u64,
    pub new: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Message {
    #[serde(default)]
    pub pop: String,
    pub(crate) step: Step,
    pub(crate) transport: String,
    pub(crate) call_id: Option<String>,
    pub(crate) sip_call_id: String,
    pub(crate) bytes: u64,
    pub(crate) text: Option<String>,
}

impl Message {
    pub fn words(&self) -> String {
        let Self { pop, step, transport, bytes, .. } = self;
        let time = jiff::Timestamp::from_nanosecond(step.unix_ns.into()).unwrap_or_default();
        let arrow = if step.sent { "->" } else { "<-" };
        let peer = step.peer.as_deref().unwrap_or("?");
        let call = self.call_id.as_ref().unwrap_or(&self.sip_call_id);
        let text =
            self.text.as_ref().map_or(String::new(), |text| format!("\n{}\n", text.trim_end()));
        let what = step.words();
        format!(
            "{time:.3} {pop} {arrow} {transport}:{peer}  {what:16} {bytes:5} B  {call}{}",
            text.replace('\r', "")
        )
    }
}
