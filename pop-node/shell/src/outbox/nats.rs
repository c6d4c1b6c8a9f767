//! NATS JetStream: a stream acknowledges each event, and drops doubles by `Nats-Msg-Id`.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use async_nats::{ConnectOptions, HeaderMap, jetstream};

use super::Event;
use super::config::read_secret;

/// A connection, and a whole batch, may take this long.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Nats {
    context: jetstream::Context,
    subject: String,
}

impl Nats {
    pub(super) async fn connect(
        url: &str,
        subject: &str,
        secret_file: Option<&Path>,
    ) -> Result<Self> {
        // The worker reconnects after a failure; a client that it dropped must not go on trying.
        let mut options = ConnectOptions::new().name("voxmesh").max_reconnects(1);
        if let Some(path) = secret_file {
            let secret = read_secret(path)?;
            options = match secret.split_once(':') {
                Some((user, password)) => options.user_and_password(user.into(), password.into()),
                None => options.token(secret),
            };
        }
        let connected = tokio::time::timeout(PUBLISH_TIMEOUT, options.connect(url)).await;
        let client = connected.context("NATS does not answer")??;
        Ok(Self { context: jetstream::new(client), subject: subject.to_owned() })
    }

    fn subject_of(&self, kind: &str) -> String {
        format!("{}.{kind}", self.subject)
    }

    pub(super) async fn publish(&self, events: &[Event]) -> Result<()> {
        let publish = async {
            let mut acks = Vec::new();
            for event in events {
                let mut headers = HeaderMap::new();
                headers.insert(async_nats::header::NATS_MESSAGE_ID, event.id.as_str());
                let subject = self.subject_of(&event.kind);
                acks.push(
                    self.context.publish_with_headers(subject, headers, event.line.clone()).await?,
                );
            }
            for ack in acks {
                ack.await?;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(PUBLISH_TIMEOUT, publish).await.context("NATS does not answer")?
    }

    pub(super) async fn probe(&self, kinds: &[String]) -> Result<()> {
        for kind in kinds {
            let subject = self.subject_of(kind);
            let found = self.context.stream_by_subject(subject.as_str()).await;
            found
                .with_context(|| format!("create a JetStream stream for the subject {subject}"))?;
        }
        Ok(())
    }
}
