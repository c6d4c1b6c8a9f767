//! The public help centre. It is rendered from the index of the knowledge base, which is in memory.

mod images;

use std::collections::BTreeSet;
use std::fmt::Write as _;

use anyhow::Result;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Redirect, Response};
use desk_platform::error::check_text;
use desk_platform::http::{Api, Context, NoParams, raw_routes};
use desk_platform::markdown::{article_to_html, escape, escape_attribute, to_text};
use desk_platform::roles::Scope;
use desk_platform::words::excerpt;
use desk_platform::{App, Desk, language, rfc3339};
use desk_records::conversations::public_page::{
    Branding, Page, accepted_languages, parameter, word,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::knowledge::index::{Index, Topic};
use crate::knowledge::{Article, Purpose, TEXT_CHARS_MAX};

const RESULTS_MAX: usize = 20;
const FIRST_SCREEN_ARTICLES: usize = 5;
const SUMMARY_CHARS: usize = 100;
/// The limit of the protocol.
const SITEMAP_URLS_MAX: usize = 50_000;

pub(crate) fn register(app: &mut App) {
    app.raw_routes(|| {
        raw_routes! {
            "GET /help" => choose_language,
            "GET /help/" => choose_language,
            "GET /help/{language}/" => show,
            "GET /help/{language}/{name}/" => show,
            "GET /help/sitemap.xml" => sitemap,
            "GET /help/{language}" => show,
            "GET /help/{language}/{name}" => show,
        }
    });
    app.routes(routes);
    images::register(app);
}

fn routes(api: &mut Api) {
    api.route(
        "POST /v1/article-previews",
        Scope::Any,
        "Render a text as the help centre would",
        preview,
    );
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ArticleText {
    text: String,
}

#[derive(Serialize, JsonSchema)]
struct ArticlePreview {
    html: String,
}

#[allow(clippy::unused_async, reason = "every handler is")]
async fn preview(
    _: Context,
    _: NoParams,
    ArticleText { text }: ArticleText,
) -> Result<ArticlePreview> {
    if !text.is_empty() {
        check_text("text", &text, TEXT_CHARS_MAX)?;
    }
    Ok(ArticlePreview { html: article_to_html(&text) })
}

fn published(topic: &Topic) -> impl Iterator<Item = &Article> {
    let versions = if let Topic::Article(versions) = topic { versions.as_slice() } else { &[] };
    versions.iter().filter(|it| it.is_published && it.purpose == Purpose::Public)
}

/// A stale translation may be wrong, so its source replaces it if that is published.
fn in_language<'a>(topic: &'a Topic, language: &str) -> Option<&'a Article> {
    let own = published(topic).find(|it| it.language == language)?;
    if own.is_stale { published(topic).find(|it| it.is_source) } else { Some(own) }
}

fn languages(index: &Index) -> BTreeSet<&str> {
    index.topics.iter().flat_map(published).map(|it| it.language.as_str()).collect()
}

/// The widget's links keep this query.
fn embedding(head: &Parts) -> &'static str {
    if parameter(&head.uri, "embedded").is_some() { "?embedded=1" } else { "" }
}

fn nearest_language<'a>(all: &BTreeSet<&'a str>, named: Option<String>, head: &Parts) -> &'a str {
    let mut wanted =
        named.into_iter().chain(accepted_languages(&head.headers)).chain(["en".into()]);
    let nearest = |tag: String| {
        let is_related = |it: &&&str| language::primary(it) == language::primary(&tag);
        all.get(tag.as_str()).or_else(|| all.iter().find(is_related)).copied()
    };
    wanted.find_map(nearest).or(all.first().copied()).unwrap_or("en")
}

async fn choose_language(desk: &Desk, request: Request) -> Result<Response> {
    let (head, _) = request.into_parts();
    let index = Index::current(desk).await?;
    let all = languages(&index);
    let named = parameter(&head.uri, "language");
    // The widget shows its tab before anything is published.
    if all.is_empty() && !embedding(&head).is_empty() {
        let is_tag = |it: &&str| it.len() <= 3 && it.bytes().all(|byte| byte.is_ascii_lowercase());
        let language = named.as_deref().map(language::primary).filter(is_tag).unwrap_or("en");
        let title = word("no_articles", Some(language));
        let page = Page { title, language, is_embedded: true, ..Page::default() };
        let branding = Branding::load(&mut desk.store.read().await?).await?;
        return Ok(page.respond(StatusCode::OK, &branding));
    }
    let language = nearest_language(&all, named, &head);
    Ok(Redirect::temporary(&format!("/help/{language}{}", embedding(&head))).into_response())
}

/// Returns the start of the first paragraph, which the widget shows under a title.
fn summary(article: &Article) -> String {
    let mut lines = article.text.lines().map(str::trim);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with(['#', '!', '`', '|']));
    let text = to_text(&excerpt(first.unwrap_or_default(), 3 * SUMMARY_CHARS));
    format!("<small>{}</small>", escape(&excerpt(&text, SUMMARY_CHARS)))
}

struct Links<'a> {
    language: &'a str,
    query: &'static str,
}

impl Links<'_> {
    fn articles<'a>(&self, articles: impl IntoIterator<Item = &'a Article>) -> String {
        let Self { language, query } = self;
        let item = |it: &Article| {
            let summary = if query.is_empty() { String::new() } else { summary(it) };
            format!(
                "<li><a dir=\"auto\" href=\"/help/{language}/{}{query}\">{}{summary}</a></li>",
                it.name,
                escape(&it.title)
            )
        };
        format!("<ul class=\"articles\">{}</ul>", String::from_iter(articles.into_iter().map(item)))
    }

    /// Returns them by category and title. Those without a category come last.
    fn sorted<'a>(&self, index: &'a Index) -> Vec<&'a Article> {
        let mut all =
            Vec::from_iter(index.topics.iter().filter_map(|it| in_language(it, self.language)));
        all.sort_by_cached_key(|it| {
            (it.category.is_empty(), it.category.clone(), it.title.to_lowercase())
        });
        all
    }

    /// The widget opens with it.
    fn first_screen(&self, index: &Index) -> String {
        let Self { language, query } = *self;
        let all = self.sorted(index);
        let list = self.articles(all.iter().copied().take(FIRST_SCREEN_ARTICLES));
        let more = match all.len() {
            ..=FIRST_SCREEN_ARTICLES => String::new(),
            count => format!(
                "<a href=\"/help/{language}{query}&amp;all=1\">{} ({count})</a>",
                word("all_articles", Some(language))
            ),
        };
        format!("<div id=\"first-screen\">{list}{more}</div>")
    }

    fn categories(&self, index: &Index) -> Result<String> {
        let all = self.sorted(index);
        let has_headings = all.iter().any(|it| !it.category.is_empty());
        let mut html = String::new();
        for articles in all.chunk_by(|left, right| left.category == right.category) {
            if has_headings {
                let category = articles.first().filter(|it| !it.category.is_empty());
                let heading = category
                    .map_or(word("other_articles", Some(self.language)), |it| it.category.as_str());
                write!(html, "<h2 dir=\"auto\">{}</h2>", escape(heading))?;
            }
            html += &self.articles(articles.iter().copied());
        }
        Ok(html)
    }

    fn results(&self, index: &Index, search: &str) -> String {
        let found =
            index.find_published(search).filter_map(|topic| in_language(topic, self.language));
        match Vec::from_iter(found.take(RESULTS_MAX)) {
            found if found.is_empty() => {
                format!("<p>{}</p>", word("nothing_found", Some(self.language)))
            }
            found => self.articles(found),
        }
    }

    fn header(&self, search: &str) -> String {
        let Self { language, query } = *self;
        let [help, label, hint] =
            ["help", "search", "search_hint"].map(|key| word(key, Some(language)));
        let end = if query.is_empty() {
            format!("<button>{label}</button>")
        } else {
            "<input type=\"hidden\" name=\"embedded\" value=\"1\">".to_owned()
        };
        format!(
            "<a href=\"/help/{language}{query}\">{help}</a><form role=\"search\" action=\"/help/{language}\">\
             <input type=\"search\" name=\"q\" aria-label=\"{label}\" placeholder=\"{hint}\" value=\"{}\">{end}</form>",
            escape_attribute(search)
        )
    }

    /// `path` follows the language.
    fn other_languages<'a>(&self, all: impl IntoIterator<Item = &'a str>, path: &str) -> String {
        let link = |tag: &str| {
            let own = word("language", Some(tag));
            let name =
                if tag == "en" || (own != "English" && !tag.contains('-')) { own } else { tag };
            format!(
                "<a lang=\"{tag}\" hreflang=\"{tag}\" href=\"/help/{tag}{path}{}\">{name}</a>",
                self.query
            )
        };
        let links =
            String::from_iter(all.into_iter().filter(|tag| *tag != self.language).map(link));
        if links.is_empty() { links } else { format!("<nav>{links}</nav>") }
    }
}

async fn show(desk: &Desk, request: Request) -> Result<Response> {
    let (head, _) = request.into_parts();
    let index = Index::current(desk).await?;
    let mut branding = Branding::load(&mut desk.store.read().await?).await?;
    let is_embedded = !embedding(&head).is_empty();
    if !is_embedded {
        branding.offer_chat()?;
    }
    let mut path = head.uri.path().split_terminator('/').skip(2);
    let all = languages(&index);
    let wanted = path.next().unwrap_or_default();
    let known = all.get(wanted).copied();
    let other = nearest_language(&all, Some(wanted.to_owned()), &head);
    let language = known.unwrap_or(other);
    let links = Links { language, query: embedding(&head) };
    let search = excerpt(&parameter(&head.uri, "q").unwrap_or_default(), 200);
    let mut page = Page {
        title: word("help", Some(language)),
        language,
        navigation: links.header(&search),
        is_embedded,
        ..Page::default()
    };
    let name = path.next();
    let is_first_screen = is_embedded && search.is_empty() && parameter(&head.uri, "all").is_none();
    let topic =
        index.topics.iter().find(|topic| published(topic).any(|it| Some(it.name.as_str()) == name));
    match (known, name, topic.and_then(|topic| Some((topic, in_language(topic, language)?)))) {
        (Some(_), None, _) if is_first_screen => page.body = links.first_screen(&index),
        (Some(_), None, _) if search.is_empty() => {
            page.body = links.categories(&index)? + &links.other_languages(all.iter().copied(), "");
        }
        (Some(_), None, _) => {
            page.title = &search;
            page.head = "<meta name=\"robots\" content=\"noindex\">".to_owned();
            let found = (index.clone(), language.to_owned(), links.query, search.clone());
            page.body = tokio::task::spawn_blocking(move || {
                let (index, language, query, search) = found;
                Links { language: &language, query }.results(&index, &search)
            })
            .await?;
        }
        (Some(_), Some(name), Some((topic, article))) => {
            page.title = &article.title;
            page.head = format!("<link rel=\"canonical\" href=\"{}\">", url(desk, article));
            let mut html = article_to_html(&article.text);
            if page.is_embedded {
                // Other websites may not be shown in the widget's frame.
                html = html.replace("<a href=", "<a target=\"_blank\" rel=\"noopener\" href=");
            }
            let others = links.other_languages(
                published(topic).map(|it| it.language.as_str()),
                &format!("/{name}"),
            );
            page.body = format!(
                "<article lang=\"{}\" dir=\"auto\">{html}</article>{others}",
                article.language
            );
        }
        _ => {
            page.title = word("not_found", Some(language));
            return Ok(page.respond(StatusCode::NOT_FOUND, &branding));
        }
    }
    Ok(page.respond(StatusCode::OK, &branding))
}

fn url(desk: &Desk, article: &Article) -> String {
    escape_attribute(&format!("{}/help/{}/{}", desk.config.url, article.language, article.name))
}

async fn sitemap(desk: &Desk, _: Request) -> Result<Response> {
    let index = Index::current(desk).await?;
    let mut xml = String::from(
        r#"<?xml version="1.0" encoding="UTF-8"?><urlset xmlns="http://www.sitemaps.org/schemas/sitemap/0.9">"#,
    );
    for article in
        index.topics.iter().flat_map(published).filter(|it| !it.is_stale).take(SITEMAP_URLS_MAX)
    {
        write!(
            xml,
            "<url><loc>{}</loc><lastmod>{}</lastmod></url>",
            url(desk, article),
            rfc3339(article.updated_at)
        )?;
    }
    Ok(([("content-type", "application/xml")], xml + "</urlset>").into_response())
}
