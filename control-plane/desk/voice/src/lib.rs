//! desk's features for calls, and those that read a call and a conversation alike: assist, sentiment and quality.

mod dialogue;

use desk_platform::cfg_if;

cfg_if::features! { if #[cfg(true)] {
    mod menus;
    mod prompts;
    mod voicemail;
    mod screening;
    mod telephony;
    pub mod callbacks;
    pub mod transcripts;
    mod voice_bot;
    mod quality;
    mod sentiment;
    mod assist;
}}
