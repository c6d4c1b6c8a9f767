//! The customer, whose phone is a subscriber of Asterisk.

use std::net::SocketAddr;

use anyhow::Result;
use chaos::endpoint::tones::TonePhone;
use chaos::endpoint::{Agent, Config, Dial};
use chaos::peers::browser::Page;
use chaos::wait::eventually;
use pop_media::codec::Codec;
use tests::cloud::{CARRIER, Cloud};
use tests::desk::CUSTOMER;
use tests::peers::asterisk::Pbx;
use tests::peers::config::Values;

use crate::desk::test_call::await_sound;
use crate::machine::TIMEOUT;
use crate::up::NUMBER;

pub(super) const NAME: &str = "Erika Mustermann";
pub(super) const EMAIL: &str = "erika@example.org";
/// The agent's note of the call, the customer's question in the chat, and the e-mail.
pub(super) const TEXTS: [&str; 3] =
    ["Was charged twice in March", "How long does delivery take?", "Please correct my invoice"];
const LEAD: &str = "+493023125912";
const SUBSCRIBER: &str = "198.51.100.21";

pub(super) struct Customer {
    pub page: Page,
    /// It also answers the lead's number.
    pub phone: Agent,
    tone: TonePhone,
    _carrier: Pbx,
}

impl Customer {
    pub(super) async fn new(cloud: &Cloud, page: Page) -> Result<Self> {
        cloud.run(&format!("ip address add {SUBSCRIBER}/24 dev wan"))?;
        let subscriber = SocketAddr::new(SUBSCRIBER.parse()?, 5060);
        let file = |name| cloud.dir().join(name).display().to_string();
        // Its TLS transport is unused, but needs a certificate.
        let values = Values::default()
            .with("ca", file("pebble.pem"))
            .with("cert", file("pebble.pem"))
            .with("key", file("pebble.key"))
            .with("transport", "udp")
            .with("encryption", "no")
            .with("pop", "203.0.113.1:5060")
            .with("pops", "203.0.113.0/24")
            .with("subscriber", subscriber);
        let carrier = Pbx::start_as(cloud.dir(), "carrier", CARRIER.parse()?, values).await?;
        let phone = Agent::start(Config::new(subscriber))?;
        let tone = TonePhone::new(400);
        phone.add_tone(CUSTOMER, tone.clone());
        phone.add_tone(LEAD, tone.clone());
        Ok(Self { page, phone, tone, _carrier: carrier })
    }

    /// Calls the company, and presses the key for billing once the menu speaks.
    pub(super) async fn call(&self) -> Result<()> {
        let carrier = SocketAddr::new(CARRIER.parse()?, 5060);
        let call = self.phone.dial(Dial::new(carrier, CUSTOMER, NUMBER, Codec::Pcmu));
        self.await_sound("the caller hears the menu").await?;
        self.phone.press(call, "2");
        Ok(())
    }

    /// Checks the audio in both directions.
    pub(super) async fn talk_with(&self, agent: &Page) -> Result<()> {
        await_sound(agent, true, "the agent hears the customer").await?;
        self.await_sound("the customer hears the agent").await
    }

    async fn await_sound(&self, what: &str) -> Result<()> {
        self.tone.hearing().take_samples();
        eventually(what, TIMEOUT, async || {
            let samples = self.tone.hearing().take_samples();
            Ok(samples.iter().any(|sample| sample.unsigned_abs() > 1_000).then_some(()))
        })
        .await
    }

    pub(super) async fn await_hang_up(&self) -> Result<()> {
        let is_idle = async || Ok((self.phone.open() == 0).then_some(()));
        eventually("the carrier ends the call", TIMEOUT, is_idle).await
    }
}
