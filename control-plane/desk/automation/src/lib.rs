//! desk's features that answer and act by themselves: connectors, the knowledge base, flows and the bot.

pub mod bot_settings;
pub mod dialogue;

use desk_platform::cfg_if;

cfg_if::features! { if #[cfg(true)] {
    pub mod connectors;
    pub mod knowledge;
    mod help;
    mod flows;
    pub mod bot;
    pub mod publishing;
}}
