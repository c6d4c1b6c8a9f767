//! A person's data as a ZIP file. It is streamed, so that no copy in plain text touches the disk.

use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Result;
use axum::body::Body;
use futures_util::stream;
use tokio::sync::mpsc;
use zip::ZipWriter;
use zip::write::{SimpleFileOptions, StreamWriter};

use crate::contacts::{ContactView, Person};
use crate::conversations::Conversation;
use crate::conversations::attachments::Attachment;
use crate::conversations::view::MessageView;
use crate::http::{Context, Download, Empty, Id};
use crate::timeline::{self, Entry};
use crate::{cases, recordings};

const BATCH: i64 = 1_000;

/// What the ZIP writer has written since the last chunk was taken.
#[derive(Clone, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

impl Buffer {
    fn take(&self) -> Vec<u8> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) async fn download(cx: Context, Id { id }: Id, _: Empty) -> Result<Download> {
    let person = Person::open(&mut cx.store.read().await?, &cx.principal, &id).await?;
    let view = ContactView::new(&cx, &person)?;
    cx.audit("contact.export", &person.root.id).await?;
    let file_name = format!("{}.zip", cx.keys.pseudonym(&person.root.id));
    let (chunks, mut receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        if let Err(error) = write(&cx, &person, &view, &chunks).await {
            tracing::warn!("an export failed: {error:#}");
            // This breaks the download, which must not look complete.
            let _ = chunks.send(Err(error)).await;
        }
    });
    let body = Body::from_stream(stream::poll_fn(move |context| receiver.poll_recv(context)));
    Ok(Download::new("application/zip", body).named(file_name))
}

async fn write(
    cx: &Context,
    person: &Person,
    view: &ContactView,
    chunks: &mpsc::Sender<Result<Vec<u8>>>,
) -> Result<()> {
    let buffer = Buffer::default();
    let send = async || {
        chunks
            .send(Ok(buffer.take()))
            .await
            .map_err(|_| anyhow::anyhow!("the download was canceled"))
    };
    let mut archive = ZipWriter::new_stream(buffer.clone());
    let options = SimpleFileOptions::default();
    archive.start_file("contact.json", options)?;
    serde_json::to_writer_pretty(&mut archive, view)?;
    archive.start_file("timeline.jsonl", options)?;
    let mut recording_ids = Vec::new();
    let mut conversation_ids = Vec::new();
    let mut case_ids = Vec::new();
    let mut cursor = None;
    loop {
        let page =
            timeline::page(cx, &mut cx.store.read().await?, person, cursor.as_deref(), BATCH)
                .await?;
        for entry in &page.items {
            archive.write_all((serde_json::to_string(entry)? + "\n").as_bytes())?;
            match entry {
                Entry::Call(call) => recording_ids
                    .extend(call.recordings.iter().map(|recording| recording.id.clone())),
                Entry::Conversation(conversation) => conversation_ids.push(conversation.id.clone()),
                Entry::Case(case) => case_ids.push(case.id.clone()),
                Entry::Note(_) => {}
            }
        }
        send().await?;
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }
    write_records(cx, person, &case_ids, &mut archive).await?;
    for id in conversation_ids {
        let (lines, files) = read_conversation(cx, &id).await?;
        archive.start_file(format!("conversations/{id}.jsonl"), options)?;
        archive.write_all(lines.as_bytes())?;
        for (name, file) in files {
            archive.start_file(format!("attachments/{name}"), options)?;
            archive.write_all(&file.read(cx).await?)?;
            send().await?;
        }
    }
    for id in recording_ids {
        if let Some(wav) = recordings::read(cx, person, &id).await? {
            archive.start_file(
                format!("recordings/{id}.wav"),
                options.compression_method(zip::CompressionMethod::Stored),
            )?;
            archive.write_all(&wav)?;
            send().await?;
        }
    }
    archive.finish()?;
    send().await
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Lead {
    campaign: String,
    has_consent: bool,
    attempts: u32,
    result: Option<String>,
}

async fn write_records(
    cx: &Context,
    person: &Person,
    case_ids: &[String],
    archive: &mut ZipWriter<StreamWriter<Buffer>>,
) -> Result<()> {
    for id in case_ids {
        archive.start_file(format!("cases/{id}.json"), SimpleFileOptions::default())?;
        let case = cases::read_file(cx, id).await?;
        serde_json::to_writer_pretty(&mut *archive, &case)?;
    }
    let (ids, values) = person.ids();
    let sql = format!(
        "SELECT campaign, has_consent, attempts, result FROM lead WHERE contact_id IN ({ids})"
    );
    let leads: Vec<Lead> = cx.store.all(&sql, values.clone()).await?;
    if !leads.is_empty() {
        archive.start_file("campaigns.json", SimpleFileOptions::default())?;
        serde_json::to_writer_pretty(&mut *archive, &leads)?;
    }
    let sql = format!(
        "SELECT t.id FROM transcript AS t JOIN call ON call.id = t.id WHERE contact_id IN ({ids})"
    );
    let calls: Vec<String> = cx.store.all(&sql, values).await?;
    for id in calls {
        let transcript = crate::transcripts::api::view(cx, &id).await?;
        archive.start_file(format!("transcripts/{id}.json"), SimpleFileOptions::default())?;
        serde_json::to_writer_pretty(&mut *archive, &transcript)?;
    }
    Ok(())
}

/// Returns its messages as JSON lines, and its files with their names in the archive.
async fn read_conversation(cx: &Context, id: &str) -> Result<(String, Vec<(String, Attachment)>)> {
    let mut db = cx.store.read().await?;
    let mut lines = String::new();
    let mut files = Vec::new();
    let Some(conversation) = Conversation::find(cx, &mut db, id).await? else {
        return Ok((lines, files));
    };
    for message in conversation.messages(&mut db, (i64::MAX, ""), i64::MAX).await? {
        let stored = message.content.attachments.iter().chain(&message.content.html).enumerate();
        let stored = stored.filter(|(_, file)| file.is_stored());
        files.extend(
            stored.map(|(index, file)| {
                (format!("{}/{index}-{}", message.id, file.name), file.clone())
            }),
        );
        lines += &(serde_json::to_string(&MessageView::from(message))? + "\n");
    }
    Ok((lines, files))
}
