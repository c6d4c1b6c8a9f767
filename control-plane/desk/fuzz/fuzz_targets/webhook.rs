//! A provider's request whose signature is right: the first line is its query, and the rest its body.
#![no_main]

use std::sync::LazyLock;

use desk_platform::App;
use desk_platform::documents::Preset;
use desk_records::conversations::channel::adapter::Webhook;
use desk_records::conversations::channel::{Channel, DOCUMENT};

static CHANNELS: LazyLock<Vec<Channel>> = LazyLock::new(|| {
    let mut app = App::default();
    desk_channels::register(&mut app);
    let presets = app.all::<Preset>().iter().filter(|preset| preset.kind == DOCUMENT);
    presets.map(|it| Channel::parse(&app, it.name, it.text, String::new()).unwrap()).collect()
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
    let webhook = Webhook {
        query: String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned(),
        body: parts.next().unwrap_or_default().to_vec().into(),
        headers: Default::default(),
    };
    for channel in CHANNELS.iter() {
        channel.adapter.challenge(&webhook);
        let _ = channel.adapter.parse(&webhook);
    }
});
