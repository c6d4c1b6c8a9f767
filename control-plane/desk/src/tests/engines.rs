//! The engines against mocks that refuse what their vendors refuse. Nothing here depends on the database.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::Router;
use desk_platform::engines::transcription::{Request, transcribe_whole};
use desk_platform::engines::translation::translate;
use desk_platform::engines::{chat, synthesis};
use desk_platform::{SECOND, health};
use futures_util::{SinkExt as _, StreamExt as _};
use proto::sound::file::encode_wav;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_tungstenite::tungstenite::handshake::server;

use super::providers::{Log, accept, body_of, mock};
use super::site::{Site, serve};

async fn with_engines(site: &Site, tables: &str) -> Site {
    site.sibling(&|text| text + tables).await
}

/// Uses one model for summaries and for translation.
async fn with_model(site: &Site, url: &str, keys: &str) -> Site {
    let table = |name| format!("[engines.{name}]\nurl = '{url}'\nmodel = 'm'\n{keys}\n");
    with_engines(site, &(table("chat") + &table("translation"))).await
}

/// Returns the level and the message of a finding of `desk check`.
pub(super) async fn finding(site: &Site, subject: &str) -> String {
    let mut found = health::findings(&site.desk).await;
    found.retain(|it| it.subject == subject);
    found.iter().map(|it| format!("{:?}: {}", it.level, it.message)).collect()
}

async fn ask(site: &Site, text: &str) -> String {
    chat::ask(&site.desk, "Summarize.", text).await.unwrap_or_else(|error| format!("{error:#}"))
}

async fn transcribe(site: &Site, language: &str) -> String {
    let hints = vec!["Voxmesh".to_owned(), "<eSIM>".to_owned()];
    let request = Request { language, hints, timeout: 10 * SECOND };
    let text = transcribe_whole(&site.desk, &request, vec![0; 800]).await;
    text.unwrap_or_else(|error| format!("{error:#}"))
}

fn completion(message: Value, finish_reason: &str) -> (u16, Value) {
    (200, json!({ "choices": [{ "message": message, "finish_reason": finish_reason }] }))
}

fn answer(text: &str) -> (u16, Value) {
    completion(json!({ "content": text }), "stop")
}

fn error(status: u16, code: &str, param: &str, message: &str) -> (u16, Value) {
    let kind = "invalid_request_error";
    (status, json!({ "error": { "message": message, "type": kind, "param": param, "code": code } }))
}

fn openai_reasoning_model(request: &str, _: &[String]) -> (u16, Value) {
    let body = body_of(request);
    if !body["max_tokens"].is_null() {
        let message = "Unsupported parameter: 'max_tokens' is not supported with this model. \
            Use 'max_completion_tokens' instead.";
        return error(400, "unsupported_parameter", "max_tokens", message);
    }
    if body["temperature"].as_f64().is_some_and(|it| it != 1.0) {
        return error(
            400,
            "unsupported_value",
            "temperature",
            "Only the default (1) is supported.",
        );
    }
    match body["max_completion_tokens"].as_u64() {
        Some(..1_000) => completion(json!({ "content": "" }), "length"),
        _ => answer("Done"),
    }
}

#[tokio::test]
async fn a_reasoning_model_of_openai_works_with_the_settings_of_an_older_one() {
    let base = Site::start(false).await;
    let (url, log) = mock(openai_reasoning_model).await;
    let site = with_model(&base, &url, "").await;
    assert_eq!([ask(&site, "One").await, ask(&site, "Two").await], ["Done", "Done"]);
    assert_eq!(log.lock().unwrap().len(), 3 + 1, "the refusals are remembered");
    assert_eq!(translate(&site.desk, "Hello", None, "es").await.unwrap(), "Done");
    assert_eq!(finding(&site, "chat model").await, "Ok: it answers");

    let site = with_model(&base, &url, "parameters = { reasoning_effort = 'low' }").await;
    ask(&site, "One").await;
    assert_eq!(body_of(log.lock().unwrap().last().unwrap())["reasoning_effort"], "low");
    let site = with_model(&base, &url, "parameters.temperature = 0.2").await;
    assert!(ask(&site, "One").await.ends_with("(code unsupported_value, param temperature)"));
    let site = with_model(&base, &url, "max_tokens = 300").await;
    for subject in ["chat model", "translation"] {
        let found = finding(&site, subject).await;
        assert!(found.starts_with("Warning") && found.contains("cut off; raise max_t"), "{found}");
    }
}

/// An older vLLM with a context of 4,096 tokens.
fn vllm(request: &str, _: &[String]) -> (u16, Value) {
    let body = body_of(request);
    let message = if !body["max_completion_tokens"].is_null() {
        "[{'type': 'extra_forbidden', 'loc': ('body', 'max_completion_tokens')}]"
    } else if body["max_tokens"].as_u64() > Some(4_000) {
        "This model's maximum context length is 4096 tokens. However, you requested 4200 tokens."
    } else {
        return answer(&format!("{} {}", body["max_tokens"], body["temperature"]));
    };
    (400, json!({ "object": "error", "message": message, "type": "BadRequestError", "code": 400 }))
}

#[tokio::test]
async fn a_local_server_keeps_the_older_fields_and_gets_no_default_limit_that_it_refuses() {
    let base = Site::start(false).await;
    let (url, _) = mock(vllm).await;
    for (keys, expected) in [
        ("max_tokens = 500", "500 0"),
        ("", "null 0"),
        ("max_tokens = 5000", "engines.chat: it answered 400 Bad Request (code BadRequestError)"),
    ] {
        assert_eq!(ask(&with_model(&base, &url, keys).await, "One").await, expected);
    }
}

#[tokio::test]
async fn a_customer_gets_a_translation_without_reasoning_or_nothing() {
    let site = Site::start(false).await;
    let (channel, sent) = mock(accept).await;
    site.channel("api", &channel, "").await;
    let id = site.write("api", "Hola").await;
    let next = Arc::new(Mutex::new(Value::Null));
    let served = next.clone();
    let url = serve(Router::new().fallback(async move || served.lock().unwrap().to_string())).await;
    let site = with_model(&site, &url, "").await;
    let reply = json!({ "text": "Thanks", "translate": { "from": "en", "to": "es" } });

    let parts = json!([
        { "type": "thinking", "thinking": [{ "type": "text", "text": "Hmm" }] },
        { "type": "text", "text": "Gracias" },
    ]);
    let texts = [
        "<think>\nHmm\n</think>\n\nGracias",
        "Hmm, the template has opened the tag.</think>Gracias",
        "<THINKING>Hmm</THINKING> <answer>Gracias</answer>",
        "<think>Hmm, I end with </think>, hmm.</think>Gracias<thought>Hmm</thought>",
        "[THINK]Hmm[/THINK]Gracias",
        "◁think▷Hmm◁/think▷Gracias",
        "<|channel>thought\nHmm<channel|>Gracias",
        "<|channel|>analysis<|message|>Hmm<|end|><|start|>assistant<|channel|>final<|message|>Gracias",
        "analysisHmm.assistantfinalGracias",
    ];
    let fields = [
        json!({ "content": "Gracias", "reasoning": "Hmm", "reasoning_content": "Hmm" }),
        json!({ "content": parts }),
    ];
    for (_, body) in texts.map(answer).into_iter().chain(fields.map(|it| completion(it, "stop"))) {
        *next.lock().unwrap() = body.clone();
        site.reply(&id, reply.clone()).await.ok();
        assert_eq!(site.last_reply(&id).await, "Gracias", "{body}");
    }
    for ((_, body), expected) in [
        (answer("<think>Hmm"), "cut off while it reasoned"),
        (answer("Gracias <think>Hmm"), "cut off while it reasoned"),
        (answer("<think>Hmm</think> "), "is empty"),
        (completion(json!({ "content": "Hmm, the tag is in the prompt" }), "length"), "cut off"),
        (completion(json!({ "content": null, "reasoning": "Hmm" }), "stop"), "is empty"),
        (completion(json!({ "content": "Hmm", "reasoning_content": "Hmm" }), "stop"), "is empty"),
        (completion(json!({ "content": "Gra" }), "content_filter"), "content filter"),
    ] {
        *next.lock().unwrap() = body;
        site.reply(&id, reply.clone()).await.refused(424, expected);
        assert!(finding(&site, "chat model").await.contains(expected), "{expected}");
    }
    let sent = sent.lock().unwrap().concat();
    assert!(sent.contains("Gracias") && !sent.contains("Hmm"), "{sent}");
}

#[tokio::test]
async fn a_tag_that_the_customer_wrote_is_not_taken_for_reasoning() {
    let echo = |request: &str, _: &[String]| {
        answer(body_of(request)["messages"][1]["content"].as_str().unwrap())
    };
    let site = with_model(&Site::start(false).await, &mock(echo).await.0, "").await;
    let text = "Your bot wrote </think> and [THINK], why?";
    assert_eq!(translate(&site.desk, text, None, "es").await.unwrap(), text);
}

#[tokio::test]
async fn an_error_has_the_vendors_codes_but_none_of_its_words() {
    let refuse = |request: &str, _: &[String]| {
        let text = body_of(request)["messages"][1]["content"].as_str().unwrap().to_owned();
        let detail =
            json!([{ "type": "string_too_long", "loc": ["body", "messages"], "input": text }]);
        match text.split(' ').next().unwrap() {
            "openai" => error(400, "invalid_prompt", "messages[1].content", &text),
            "fastapi" => (422, json!({ "detail": detail })),
            "credit" => error(429, "insufficient_quota", "", &text),
            "key" => error(401, "invalid_api_key", "", &text),
            _ => error(400, &text, "4556737586899855", &text),
        }
    };
    let (url, log) = mock(refuse).await;
    let site = with_model(&Site::start(false).await, &url, "").await;
    for (kind, expected) in [
        ("openai", "400 Bad Request (code invalid_prompt, param messages[1].content)"),
        ("fastapi", "422 Unprocessable Entity (code string_too_long, param messages)"),
        ("credit", "429 Too Many Requests (code insufficient_quota)"),
        ("key", "401 Unauthorized (code invalid_api_key); check key_file"),
        ("other", "400 Bad Request (code invalid_request_error)"),
    ] {
        let error = ask(&site, &format!("{kind} of Erika")).await;
        assert_eq!(error, format!("engines.chat: it answered {expected}"));
    }
    assert_eq!(log.lock().unwrap().len(), 5, "none is tried again");
}

#[tokio::test]
async fn a_busy_engine_is_tried_again_after_its_pause_if_the_timeout_allows() {
    let base = Site::start(false).await;
    for (statuses, retry_after, tries, pause, expected) in [
        (&[429_u16, 200], "1", 2, SECOND, "Done"),
        (&[503, 503], "", 3, SECOND, "503 Service Unavailable"),
        (&[429, 200], "3600", 1, Duration::ZERO, "and asks for a pause of 3600 s"),
        (&[503, 200], "Fri, 01 Jan 2100 00:00:00 GMT", 1, Duration::ZERO, "asks for a pause"),
    ] {
        let times = Arc::new(Mutex::new(Vec::new()));
        let seen = times.clone();
        let handle = async move || {
            let mut seen = seen.lock().unwrap();
            let status = axum::http::StatusCode::from_u16(statuses[seen.len().min(1)]).unwrap();
            seen.push(Instant::now());
            (status, [("retry-after", retry_after)], answer("Done").1.to_string())
        };
        let site = with_model(&base, &serve(Router::new().fallback(handle)).await, "").await;
        let outcome = ask(&site, "One").await;
        let times = times.lock().unwrap();
        assert!(outcome.contains(expected) && times.len() == tries, "{outcome} {times:?}");
        assert!(times[tries - 1] - times[0] >= pause, "{times:?}");
    }
}

/// Answers with the fields that it got.
fn openai_transcription(request: &str, _: &[String]) -> (u16, Value) {
    let parts = request.split("; name=\"").filter_map(|part| part.split_once("\"\r\n\r\n"));
    let fields = Vec::from_iter(parts.map(|(name, rest)| (name, rest.lines().next().unwrap())));
    let is_new = fields.contains(&("model", "gpt-transcribe"));
    for (name, value) in &fields {
        let is_valid = match *name {
            "language" => !is_new && value.len() == 2,
            "languages[]" => is_new && (value.len() <= 3 || value.starts_with("zh-")),
            "keywords[]" => is_new && !value.contains(['<', '>']),
            _ => true,
        };
        if !is_valid {
            return error(400, "invalid_value", name, "");
        }
    }
    let fields = Vec::from_iter(fields.iter().map(|(name, value)| format!("{name}={value}")));
    (200, json!({ "text": fields.join(" ") }))
}

#[tokio::test]
async fn gpt_transcribe_gets_languages_and_keywords() {
    let (url, _) = mock(openai_transcription).await;
    let table = format!("[engines.transcription]\nurl = '{url}'\nmodel = 'gpt-transcribe'\n");
    let site = with_engines(&Site::start(false).await, &table).await;
    for (tag, code) in [("pt-BR", "pt"), ("zh-Hant", "zh-tw"), ("zh-HK", "zh-hk"), ("yue", "yue")] {
        assert_eq!(
            transcribe(&site, tag).await,
            format!("model=gpt-transcribe languages[]={code} keywords[]=Voxmesh keywords[]=eSIM")
        );
    }
    assert_eq!(finding(&site, "transcription model").await, "");
}

#[tokio::test]
async fn an_engine_without_a_model_keeps_working_with_a_warning() {
    let (transcription, _) = mock(openai_transcription).await;
    let speak = async |body: String| {
        let is_default = body.contains(r#""model":"tts-1""#);
        encode_wav(&vec![1; if is_default { 800 } else { 0 }])
    };
    let speech = serve(Router::new().fallback(speak)).await;
    let tables = format!(
        "[engines.transcription]\nurl = '{transcription}'\n[engines.synthesis]\nurl = '{speech}'\n"
    );
    let site = with_engines(&Site::start(false).await, &tables).await;
    let fields = transcribe(&site, "zh-TW").await;
    assert_eq!(fields, "model=whisper-1 language=zh prompt=Voxmesh, <eSIM>");
    assert_eq!(synthesis::synthesize(&site.desk, "Hello", "en").await.unwrap().len(), 800);
    for (name, model) in [("transcription", "whisper-1"), ("synthesis", "tts-1")] {
        assert_eq!(finding(&site, name).await, "Ok: it answers");
        let found = finding(&site, &format!("{name} model")).await;
        let expected = format!("Warning: engines.{name} has no model, so it asks for {model};");
        assert!(found.starts_with(&expected), "{found}");
    }
    let site = with_engines(&site, &format!("{tables}model = 'silent'")).await;
    assert_eq!(finding(&site, "synthesis model").await, "");
    assert!(finding(&site, "synthesis").await.starts_with("Warning"));
}

/// Answers with its query. The first connection exceeds the limit on concurrent requests.
#[allow(clippy::result_large_err, reason = "tungstenite defines the callback")]
async fn deepgram() -> (String, Log) {
    const CODES: [&str; 8] = ["en", "es", "pt", "pt-BR", "zh", "zh-HK", "zh-TW", "de-CH"];
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("ws://{}/v1/listen", listener.local_addr().unwrap());
    let log = Log::default();
    let seen = log.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let admit = |request: &server::Request, response: server::Response| {
                let query = format!("&{}&", request.uri().query().unwrap());
                let is_known =
                    CODES.iter().any(|code| query.contains(&format!("&language={code}&")));
                let mut seen = seen.lock().unwrap();
                seen.push(query);
                let (status, code) = match (seen.len(), is_known) {
                    (1, _) => (429, "TOO_MANY_REQUESTS"),
                    (_, false) => (400, "INVALID_QUERY_PARAMETER"),
                    _ => return Ok(response),
                };
                let body = Some(json!({ "err_code": code }).to_string());
                Err(axum::http::Response::builder().status(status).body(body).unwrap())
            };
            let Ok(mut socket) = tokio_tungstenite::accept_hdr_async(stream, admit).await else {
                continue;
            };
            while !socket.next().await.unwrap().unwrap().is_text() {}
            let query = seen.lock().unwrap().last().cloned();
            let result = json!({ "is_final": true, "channel": { "alternatives": [{ "transcript": query }] } });
            socket.send(result.to_string().into()).await.unwrap();
            socket.close(None).await.unwrap();
        }
    });
    (url, log)
}

#[tokio::test]
async fn deepgram_may_not_train_on_calls_and_gets_the_regions_that_it_knows() {
    let base = Site::start(false).await;
    let (url, log) = deepgram().await;
    let with = async |query: &str, keys: &str| {
        with_engines(&base, &format!("[engines.transcription]\nurl = '{url}{query}'\n{keys}")).await
    };
    let site = with("", "model = 'nova-3'").await;
    for (tag, code) in [
        ("zh-Hant", "zh-TW"),
        ("zh-Hant-HK", "zh-HK"),
        ("yue", "zh-HK"),
        ("zh-CN", "zh"),
        ("pt-br", "pt-BR"),
        ("de-CH", "de-CH"),
        ("es-MX", "es"),
    ] {
        let query = transcribe(&site, tag).await;
        assert!(query.contains(&format!("&language={code}&")), "{tag}: {query}");
    }
    let error = transcribe(&site, "xh").await;
    assert!(error.contains("it answered 400 Bad Request"), "{error}");

    let site = with("", "").await;
    assert!(transcribe(&site, "zh-TW").await.contains("&language=zh&"));
    assert!(finding(&site, "transcription model").await.contains("has no model"));
    let site = with("?model=nova-3&mip_opt_out=true", "").await;
    assert_eq!(finding(&site, "transcription model").await, "");
    for query in log.lock().unwrap().iter() {
        assert_eq!(query.matches("&mip_opt_out=true&").count(), 1, "{query}");
    }
    let query = transcribe(&with("", "parameters.mip_opt_out = false").await, "en").await;
    assert!(query.contains("mip_opt_out=false") && !query.contains("mip_opt_out=true"), "{query}");
}

/// It has traditional Chinese but no Brazilian Portuguese, and knows only the models' own codes.
fn libretranslate(request: &str, _: &[String]) -> (u16, Value) {
    let body = body_of(request);
    let codes = ["source", "target"].map(|name| body[name].as_str().unwrap());
    match codes.iter().find(|code| !["auto", "en", "pt", "zh", "zt"].contains(code)) {
        Some(code) => (400, json!({ "error": format!("{code} is not supported") })),
        None => (200, json!({ "translatedText": codes.join(">") })),
    }
}

#[tokio::test]
async fn a_translation_keeps_the_script_and_the_region_where_the_engine_has_them() {
    let (url, log) = mock(libretranslate).await;
    let base = Site::start(false).await;
    let site = with_engines(&base, &format!("[engines.translation]\nurl = '{url}'")).await;
    for (from, to, expected) in [
        (Some("en-US"), "zh-TW", "en>zt"),
        (Some("zh-HK"), "en", "zt>en"),
        (None, "zh-Hans-HK", "auto>zh"),
        (Some("zh"), "zh-Hant", "zh>zt"),
        (Some("en-US"), "en-GB", "Hello"),
        (Some("en"), "pt-BR", "en>pt"),
    ] {
        assert_eq!(translate(&site.desk, "Hello", from, to).await.unwrap(), expected);
    }
    assert!(log.lock().unwrap().concat().contains(r#""target":"pb""#));
    assert!(finding(&site, "translation").await.contains("no model for the language es"));

    let (url, log) = mock(|_, _| answer("謝謝")).await;
    translate(&with_model(&base, &url, "").await.desk, "Thanks", None, "zh-TW").await.unwrap();
    assert!(log.lock().unwrap()[0].contains("with the code zh-TW."));
}

#[tokio::test]
async fn a_setting_that_the_engine_cannot_use_is_refused() {
    let site = Site::start(false).await;
    let server = "url = 'http://127.0.0.1:1'\nmodel = 'm'";
    for (table, expected) in [
        (format!("[engines.synthesis]\n{server}\nmax_tokens = 9"), "only for chat models"),
        (format!("[engines.chat]\n{server}\nparameters.stream = true"), "cannot set stream"),
        ("[engines.translation]\ncommand = ['cat']\nparameters.a = 1".into(), "needs url"),
    ] {
        let opened = Site::open(site.dir.clone(), "unused.sqlite", &|text| text + &table).await;
        let error = format!("{:#}", opened.err().unwrap());
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn an_administrator_enters_a_translation_engine_that_obeys_reach_and_residency() {
    let (url, log) = mock(|request, _| match request.contains("the-key") {
        true => (200, json!({ "translatedText": "Gracias." })),
        false => (403, json!({ "error": "Invalid API key" })),
    })
    .await;
    let site = Site::start(false).await;
    let check = async |site: &Site| {
        site.api.send("POST /v1/translation-checks", json!({ "language": "es" })).await
    };
    let text = format!("url = '{url}/translate'");
    check(&site).await.refused(409, "Settings, Features");
    site.put("engine/translation", "url = 'translate'", None).await.refused(400, "url");
    site.put("engine/translation", "command = ['cat']", None).await.refused(400, "command");
    site.put("engine/chat", &text, None).await.refused(400, "embeddings or translation");
    site.put("engine/translation", &text, Some("wrong")).await.ok();
    check(&site).await.refused(424, "403");
    assert!(finding(&site, "translation").await.starts_with("Warning"));

    site.put("engine/translation", &text, Some("the-key")).await.ok();
    assert_eq!(check(&site).await.ok()["text"], "Gracias.");
    assert!(!json!(site.rows("document").await).to_string().contains("the-key"));
    let moved = "url = 'https://other.example/translate'";
    site.put("engine/translation", moved, None).await.refused(400, "entered again");
    let restarted = site.sibling(&|text| text).await;
    assert_eq!(restarted.api.get("/v1/settings").await["can_translate"], true);

    log.lock().unwrap().clear();
    let confined = site.sibling(&|text| text.replace("reach = ['127.0.0.1']", "")).await;
    check(&confined).await.refused(424, "DEPENDENCY_FAILED");
    let resident = with_engines(&site, "[residency]\nregions = ['eu']\n").await;
    assert!(finding(&resident, "translation").await.contains("must be one of eu"));
    let configured = with_engines(&site, "[engines.translation]\ncommand = ['cat']\n").await;
    assert_eq!(check(&configured).await.ok()["text"], "Thank you for your order.");
    assert!(log.lock().unwrap().is_empty());
}
