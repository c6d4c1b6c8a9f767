//! Ratings from 1 to 5. A conversation is asked once, keeps its first answer, and stays resolved.

mod page;
mod score;

use std::time::Duration;

use anyhow::Result;
use desk_platform::error::Refusal;
use desk_platform::events::publish;
use desk_platform::http::{Api, Context, Empty, List, PAGE, raw_routes, read_cursor, write_cursor};
use desk_platform::keys::random;
use desk_platform::packs::Packs;
use desk_platform::roles::Scope;
use desk_platform::store::{Db, args};
use desk_platform::{App, DAY, Desk, Timestamp, now, telemetry};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::score::{SCORES, is_thanks};
use crate::confinement::Record;
use crate::conversations::channel::{self, Channel};
use crate::conversations::events::ConversationRated;
use crate::conversations::message::activity::Activity;
use crate::conversations::message::{Content, Kind, Message};
use crate::conversations::public_page::word;
use crate::conversations::view::{ConversationView, views};
use crate::conversations::{BOT, Conversation, State};
use crate::ids::ConversationId;

/// A later score begins a conversation.
const ANSWER_PERIOD: Duration = DAY;
/// A second score within this time is a slip, and not a request.
const REPETITION_PERIOD: Duration = Duration::from_mins(2);

pub(in crate::conversations) fn register(app: &mut App) {
    app.raw_routes(
        || raw_routes! { "GET /rate/{id}" => page::show, "POST /rate/{id}" => page::submit },
    );
    app.routes(routes);
    app.webhook::<ConversationRated>("conversation.rated");
}

fn routes(api: &mut Api) {
    api.by_queue().route(
        "GET /v1/ratings",
        Scope::Supervise,
        "List the ratings of conversations, newest first",
        list,
    );
}

#[derive(Deserialize)]
struct Rating {
    id: String,
    conversation_id: ConversationId,
    asked_at: Timestamp,
    rated_at: Option<Timestamp>,
    score: Option<i64>,
    comment_id: Option<String>,
}

fn link(desk: &Desk, id: &str) -> String {
    format!("{}/rate/{id}", desk.config.url)
}

impl Conversation {
    async fn rating(&self, db: &mut Db) -> Result<Option<Rating>> {
        db.one("SELECT * FROM rating WHERE conversation_id = $1", args![&self.id]).await
    }

    fn read_score(&self, packs: &Packs, content: &Content) -> Option<i64> {
        score::read(packs, &content.text, self.language.as_deref().unwrap_or_default())
    }

    /// Returns false outside the reply window, and after a STOP.
    async fn send_survey(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        channel: &Channel,
        content: Content,
    ) -> Result<bool> {
        let content = Content { is_automatic: true, is_optional: true, is_survey: true, ..content };
        match self.check_sendable(desk, db, channel, &content).await {
            Err(error) if error.is::<Refusal>() => Ok(false),
            Err(error) => Err(error),
            Ok(()) => self.send(desk, db, channel, BOT, content).await.map(|_| true),
        }
    }

    pub(super) async fn ask_for_rating(&mut self, desk: &Desk, db: &mut Db) -> Result<()> {
        let is_served = self.answered_at.is_some() && self.received > 0;
        if !is_served
            || self.close_reason.is_some()
            || self.is_forward
            || !self.policy(db).await?.has_survey()
        {
            return Ok(());
        }
        let channel = Channel::find_shared(desk, db, &self.channel).await?;
        let (Some(channel), None) = (channel, self.rating(db).await?) else { return Ok(()) };
        let id = hex::encode(random::<16>()?);
        let language = self.language.as_deref();
        let question = word("rating_question", language);
        let content = if self.kind == channel::EMAIL {
            let line = |score| {
                format!(
                    "\n\n{score} {}\n{}?score={score}",
                    word(&format!("rating_{score}"), language),
                    link(desk, &id)
                )
            };
            Content::text(format!("{question}{}", String::from_iter(SCORES.rev().map(line))))
        } else {
            let shows_choices = channel.adapter.limits().shows_choices;
            let choices = SCORES.filter(|_| shows_choices).map(|it| it.to_string());
            let scale = if shows_choices { "rating_choices" } else { "rating_scale" };
            Content {
                choices: choices.collect(),
                ..Content::text(format!("{question} {}", word(scale, language)))
            }
        };
        if !self.send_survey(desk, db, &channel, content).await? {
            telemetry::count_drop("survey");
            return Ok(());
        }
        let sql = "INSERT INTO rating (id, conversation_id, asked_at) VALUES ($1, $2, $3)";
        db.run(sql, args![id, &self.id, now()]).await.map(drop)
    }

    /// Returns whether a customer's message is a score or only thanks, while the question is open.
    pub(in crate::conversations) async fn answers_survey(
        &self,
        desk: &Desk,
        db: &mut Db,
        content: &Content,
    ) -> Result<bool> {
        let may_answer = self.state == State::Closed
            && self.kind != channel::EMAIL
            && self.details.asking.is_none()
            && content.attachments.is_empty();
        let end = |it: Rating| {
            it.rated_at.map_or(it.asked_at + ANSWER_PERIOD, |at| at + REPETITION_PERIOD)
        };
        if !may_answer || self.rating(db).await?.is_none_or(|it| end(it) <= now()) {
            return Ok(false);
        }
        let packs = Packs::current_in(desk, db).await?;
        Ok(self.read_score(&packs, content).is_some() || is_thanks(&packs, &content.text))
    }

    pub(in crate::conversations) async fn add_survey_answer(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        channel: &Channel,
        message: &mut Message,
    ) -> Result<()> {
        let packs = Packs::current_in(desk, db).await?;
        let score = self.read_score(&packs, &message.content);
        let preview = self.details.preview.clone();
        self.add(db, message).await?;
        self.details.preview = preview;
        let open = self.rating(db).await?.filter(|it| it.score.is_none());
        let Some((rating, score)) = open.zip(score) else { return Ok(()) };
        self.rate(desk, db, &rating, score, "").await?;
        // Each SMS costs money.
        if !channel.adapter.limits().is_sms {
            let [thanks, more] =
                ["rating_thanks", "rating_more"].map(|key| word(key, self.language.as_deref()));
            let text = format!("{thanks} {more} {}", link(desk, &rating.id));
            self.send_survey(desk, db, channel, Content::text(text)).await?;
        }
        Ok(())
    }

    /// Stores what the rating still lacks.
    async fn rate(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        rating: &Rating,
        score: i64,
        comment: &str,
    ) -> Result<()> {
        let score = rating.score.unwrap_or(score);
        let comment = if rating.comment_id.is_some() { "" } else { comment };
        if rating.score.is_some() && comment.is_empty() {
            return Ok(());
        }
        let content =
            Content { activity: Some(Activity::Rated { score }), ..Content::text(comment) };
        let mut event = Message::new(Kind::Event, "", content);
        self.add(db, &mut event).await?;
        let sql = "UPDATE rating SET score = $2, rated_at = COALESCE(rated_at, $3), comment_id = $4 WHERE id = $1";
        db.run(sql, args![&rating.id, score, now(), &(!comment.is_empty()).then_some(event.id)])
            .await?;
        if rating.score.is_none() {
            let sql =
                "UPDATE timing SET score = $2 WHERE conversation_id = $1 AND kind = 'resolution'";
            db.run(sql, args![&self.id, score]).await?;
            publish(desk, db, ConversationRated { conversation_id: self.id.clone(), score })
                .await?;
        }
        Ok(())
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Query {
    /// Of the time of the rating.
    from: Option<Timestamp>,
    to: Option<Timestamp>,
    queue: Option<String>,
    agent: Option<String>,
    /// The name of a configured channel.
    channel: Option<String>,
    /// `false` chooses every channel but e-mail.
    is_email: Option<bool>,
    /// The id of a label.
    label: Option<String>,
    cursor: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct RatingRow {
    conversation: ConversationView,
    score: Option<i64>,
    comment: String,
    rated_at: Option<Timestamp>,
}

async fn list(cx: Context, query: Query, _: Empty) -> Result<List<RatingRow>> {
    cx.principal.require(Scope::Contacts)?;
    let Query { from, to, queue, agent, channel, is_email, label, cursor } = query;
    let (time, id) = read_cursor(cursor.as_deref())?;
    let kind = match is_email {
        Some(true) => "AND c.kind = 'email'",
        Some(false) => "AND c.kind <> 'email'",
        None => "",
    };
    let readable = Record::Conversation.readable(&cx);
    let sql = format!(
        "SELECT r.* FROM rating AS r JOIN conversation AS c ON c.id = r.conversation_id WHERE rated_at >= $1 \
         AND rated_at < $2 AND (rated_at, c.id) < ($3, $4) AND ($5 = '' OR c.queue = $5) AND ($6 = '' OR c.agent = $6) \
         AND ($7 = '' OR c.channel = $7) {kind} AND {readable} \
         AND ($8 = '' OR EXISTS (SELECT 1 FROM conversation_label WHERE conversation_id = c.id AND label_id = $8)) \
         ORDER BY rated_at DESC, c.id DESC LIMIT {PAGE}"
    );
    let [queue, agent, channel, label] =
        [queue, agent, channel, label].map(Option::unwrap_or_default);
    let values = args![
        from.unwrap_or(Timestamp::EPOCH),
        to.unwrap_or(Timestamp::MAX),
        time,
        id,
        queue,
        agent,
        channel,
        label
    ];
    let mut db = cx.store.read().await?;
    let page = List::page(db.all(&sql, values).await?, |it: &Rating| {
        write_cursor(it.rated_at.unwrap_or_default(), &it.conversation_id)
    });
    let mut items = Vec::new();
    for Rating { conversation_id, score, rated_at, comment_id, .. } in page.items {
        let Some(conversation) = views(&cx, &mut db, &[conversation_id]).await?.pop() else {
            continue;
        };
        let found = match comment_id {
            Some(id) => Message::find(&cx, &mut db, &id).await?,
            None => None,
        };
        let comment = found.map(|(_, message)| message.content.text).unwrap_or_default();
        items.push(RatingRow { conversation, score, comment, rated_at });
    }
    drop(db);
    cx.admit_page(
        "rating.list",
        cursor.is_none(),
        items.iter().map(|it| &*it.conversation.id).collect(),
    )
    .await?;
    Ok(List { items, next: page.next })
}
