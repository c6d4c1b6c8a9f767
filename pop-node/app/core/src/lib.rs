//! The pure core of an application node. Input and time go in, effects come out.
pub mod call_params;
pub mod centre;
pub mod document;
pub mod job;
pub mod menu;
mod mixer;
pub mod node;
pub mod program;
pub mod recording;
mod ring_tone;
pub mod router;
pub mod sound;
pub mod stream;
pub mod webhook;
