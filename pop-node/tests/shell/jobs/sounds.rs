use app_core::job::{Phrase, Prompt, Reason, Utterance};
use app_core::recording::Playback;
use app_core::sound::encode_wav;

use super::callbacks::message;
use super::*;

fn say(text: &str) -> Job {
    Job::Load(Prompt::Say(Phrase {
        text: text.into(),
        voice: "Polly.Vicki".into(),
        language: "de-DE".into(),
        is_cached: true,
    }))
}

pub(super) fn sound(samples: &[i16]) -> Result<Report, Fault> {
    Ok(Report::Sound(samples.into()))
}

pub(super) fn play(url: &Url) -> Job {
    Job::Load(Prompt::Url(url.clone()))
}

/// `headers` are separated by `|`.
pub(super) fn wav(headers: &str, sample: i16) -> Vec<u8> {
    let head = format!("200 OK|{headers}");
    answer(&head.trim_end_matches('|').replace('|', "\r\n"), encode_wav(&[sample]))
}

#[tokio::test]
async fn callers_do_not_share_a_prompt_unless_its_headers_allow_it() {
    for headers in [
        "",
        "cache-control: no-store",
        "cache-control: no-cache|etag: 1",
        "cache-control: max-age=600|cache-control: private",
        "cache-control: max-age=600|vary: cookie",
        "expires: 0",
        "last-modified: Mon, 01 Jan 2024 00:00:00 GMT|date: Tue, 02 Jan 2024 00:00:00 GMT",
    ] {
        let server = Server::start((1..=6).map(|sample| wav(headers, sample)).collect()).await;
        let mut node = Node::plain(&server.url);
        (0..5).for_each(|job| node.start(JobId(job), play(&server.url)));
        let mut heard = Vec::new();
        for _ in 0..5 {
            let Report::Sound(sound) = node.next().await else { panic!("{headers}") };
            heard.push(sound[0]);
        }
        heard.sort_unstable();
        assert_eq!(heard, [1, 2, 3, 4, 5], "{headers}");
        assert_eq!(node.work(play(&server.url)).await, sound(&[6]), "{headers}");
        let outage = node.work(play(&server.url)).await;
        assert_eq!(outage.unwrap_err().reason, Reason::Unreachable, "{headers}");
    }
}

#[tokio::test]
async fn a_prompt_with_a_lifetime_is_fetched_once_for_all() {
    for headers in ["cache-control: max-age=600", "expires: Fri, 01 Jan 2100 00:00:00 GMT"] {
        let server = Server::start(vec![wav(headers, 1)]).await;
        let mut node = Node::plain(&server.url);
        (0..20).for_each(|job| node.start(JobId(job), play(&server.url)));
        for _ in 0..20 {
            assert_eq!(Ok(node.next().await), sound(&[1]));
        }
        assert_eq!(server.requests().len(), 1);
        node.access.urls.clear();
        assert_eq!(node.work(play(&server.url)).await.unwrap_err().reason, Reason::OutOfReach);
    }
}

#[tokio::test]
async fn a_stale_prompt_is_revalidated_and_plays_while_its_server_is_down() {
    let modified = "Mon, 01 Jan 2024 00:00:00 GMT";
    let dates = format!("last-modified: {modified}|date: Tue, 02 Jan 2024 00:00:00 GMT");
    let dates = dates + "|cache-control: max-age=600|age: 600";
    for (validator, condition) in [
        ("etag: \"1\"", "if-none-match: \"1\"".to_owned()),
        (&dates, format!("if-modified-since: {modified}")),
    ] {
        let expired = wav("cache-control: max-age=600|age: 600", 2);
        let unchanged = answer("304 X\r\nage: 600", "");
        let server = Server::start(vec![wav(validator, 1), unchanged, expired]).await;
        let mut node = Node::plain(&server.url);
        // New, unchanged, changed, and with the server down.
        for sample in [1, 1, 2, 2] {
            assert_eq!(node.work(play(&server.url)).await, sound(&[sample]));
        }
        assert!(server.requests()[1].contains(&condition) && server.requests().len() > 3);
    }
}

#[tokio::test]
async fn a_failing_server_does_not_evict_a_prompt() {
    for status in ["503 X", "429 X"] {
        let expired = "cache-control: max-age=600|age: 600";
        for (headers, plays_stale) in [("etag: 1", false), (expired, true)] {
            let failure = answer(status, "");
            let answers = vec![wav(headers, 1), failure.clone(), failure, answer("304 X", "")];
            let server = Server::start(answers).await;
            let mut node = Node::plain(&server.url);
            assert_eq!(node.work(play(&server.url)).await, sound(&[1]));
            assert_eq!(node.work(play(&server.url)).await.is_ok(), plays_stale, "{status}");
            assert_eq!(node.work(play(&server.url)).await, sound(&[1]), "{status} {headers}");
        }
    }
}

#[tokio::test]
async fn calls_that_each_fetch_the_same_file_share_its_samples() {
    let server = Server::start(vec![wav("", 1); 2]).await;
    let mut node = Node::plain(&server.url);
    let first = node.work(play(&server.url)).await;
    let second = node.work(play(&server.url)).await;
    let (Ok(Report::Sound(first)), Ok(Report::Sound(second))) = (first, second) else { panic!() };
    assert!(Arc::ptr_eq(&first, &second) && server.requests().len() == 2);
}

#[tokio::test]
async fn the_target_of_a_redirect_is_not_taken_for_the_prompt_of_the_next_caller() {
    let redirect = |to| answer(&format!("302 Found\r\nlocation: {to}"), "");
    let lasting = |sample| wav("cache-control: max-age=600", sample);
    let answers = vec![
        wav("etag: 1", 1),
        redirect("/2"),
        answer("304 X", ""),
        redirect("/2"),
        lasting(2),
        redirect("/3"),
        lasting(3),
    ];
    let server = Server::start(answers).await;
    let mut node = Node::plain(&server.url);
    for sample in [1, 2, 3] {
        assert_eq!(node.work(play(&server.url)).await, sound(&[sample]));
    }
}

#[tokio::test]
async fn a_node_without_the_key_fetches_a_recording_url_or_names_the_setting() {
    let server = Server::start(vec![wav("", 1), answer("401 X", "")]).await;
    let mut node = Node::plain(&server.url);
    let id = format!("RE{:032x}", 1).parse().unwrap();
    let url = server.url.clone();
    let job = Job::LoadRecording(Playback { url, id, place: "unused".into(), is_of_call: true });
    assert_eq!(node.work(job.clone()).await, sound(&[1]));
    assert!(node.work(job).await.unwrap_err().detail.contains("[apps] recording_keys"));
}

#[tokio::test]
async fn a_file_is_read_again_when_it_has_changed_and_raw_mu_law_plays() {
    let server = Server::start(vec![answer("200 OK\r\ncontent-type: audio/ulaw", [0x80])]).await;
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::new(&server.url, directory.path(), "");
    std::fs::write(directory.path().join("a.ulaw"), [0x80]).unwrap();
    for load in [play(&server.url), Job::Load(Prompt::File("a.ulaw".into()))] {
        assert_eq!(node.work(load).await, sound(&[32_124]));
    }

    let load = Job::Load(Prompt::File("a.wav".into()));
    assert!(
        node.work(load.clone()).await.unwrap_err().detail.starts_with("file:a.wav: No such file")
    );
    for samples in [&[3][..], &[4, 5]] {
        std::fs::write(directory.path().join("a.wav"), encode_wav(samples)).unwrap();
        assert_eq!(node.work(load.clone()).await, sound(samples));
    }
}

#[tokio::test]
async fn a_tenant_plays_its_own_and_shared_files_but_no_other_tenants() {
    let directory = tempfile::tempdir().unwrap();
    for (path, sample) in
        [("de/hello.wav", 1), ("tenants/acme-eu/de/hello.wav", 2), ("tenants/acme-eu/offer.wav", 3)]
    {
        let file = directory.path().join(path);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, encode_wav(&[sample])).unwrap();
    }
    std::os::unix::fs::symlink(".", directory.path().join("current")).unwrap();
    let mut node = Node::new(&"http://127.0.0.1:9".parse().unwrap(), directory.path(), "");
    let foreign = Err("another tenant's folder");
    // The owner is first, so that its files are in the cache.
    for (tenant, path, expected) in [
        ("acme-eu", "tenants/acme-eu/offer.wav", Ok(3)),
        ("acme", "tenants/acme-eu/offer.wav", foreign),
        ("acme-eu", "de/hello.wav", Ok(2)),
        ("acme-eu", "offer.wav", Ok(3)),
        ("acme", "de/hello.wav", Ok(1)),
        ("acme", "offer.wav", Err("No such file")),
        ("acme", "tenants/acme-eu/missing.wav", foreign),
        ("acme", "Tenants/acme-eu/offer.wav", foreign),
        ("acme", "current/tenants/acme-eu/offer.wav", foreign),
        ("", "de/hello.wav", Ok(1)),
        ("", "acme-eu/offer.wav", Err("No such file")),
        ("", "tenants/acme-eu/offer.wav", foreign),
    ] {
        node.access.tenant = tenant.into();
        let loaded = node.work(Job::Load(Prompt::File(path.into()))).await;
        match expected {
            Ok(sample) => assert_eq!(loaded, sound(&[sample]), "{tenant} {path}"),
            Err(why) => assert!(loaded.unwrap_err().detail.contains(why), "{tenant} {path}"),
        }
    }
}

#[tokio::test]
async fn a_request_for_a_prompt_names_the_tenant() {
    let server = Server::start(vec![answer("200 OK", encode_wav(&[7]))]).await;
    let mut node = Node::plain(&server.url);
    node.access.tenant = "acme".into();
    assert_eq!(node.work(play(&server.url)).await, sound(&[7]));
    assert!(server.requests()[0].contains("voxmesh-tenant: acme\r\n"));
}

#[tokio::test]
async fn a_menu_speaks_after_a_restart_while_the_engine_is_down() {
    let engine = Server::start(vec![answer("200 OK", encode_wav(&[7])); 2]).await;
    let directory = tempfile::tempdir().unwrap();
    let key = directory.path().join("key");
    std::fs::write(&key, "k1\n").unwrap();
    let config =
        format!("say = {{ url = '{}', key_file = {key:?} }}\nvoices.de = 'thorsten'", engine.url);
    let mut node = Node::new(&engine.url, directory.path(), &config);
    for text in ["Ihr Kontostand", "Hallo", "Hallo"] {
        assert_eq!(node.work(say(text)).await, sound(&[7]));
    }
    for part in ["Bearer k1\r", r#""input":"Hallo""#, r#""voice":"thorsten""#] {
        assert!(engine.requests()[1].contains(part), "{part}");
    }
    let files =
        || std::fs::read_dir(directory.path().join("cache")).into_iter().flatten().flatten();
    until("it is on the disk", || files().any(|file| file.path().extension().is_none())).await;
    let mut node = Node::new(&engine.url, directory.path(), &config);
    assert_eq!(node.work(say("Hallo")).await, sound(&[7]));
    assert_eq!(node.work(say("Ihr Kontostand")).await.unwrap_err().reason, Reason::Speech);
}

#[tokio::test]
async fn espeak_speaks_at_once_and_a_command_or_a_server_transcribes() {
    let engine = Server::start(vec![answer("200 OK", r#"{"text":" Vertrieb"}"#)]).await;
    let node = |config: &str| Node::new(&engine.url, Path::new("unused"), config);
    let synthesized = node("").work(say("--help Grüß Gott")).await;
    assert!(
        matches!(synthesized.unwrap(), Report::Sound(sound) if sound.len() > 8000 && sound.iter().any(|s| *s > 5000))
    );

    let job = Job::Transcribe(Utterance {
        sound: vec![0; 100].into(),
        language: "de-DE".into(),
        hints: "a, b".into(),
    });
    let url = format!("transcribe.url = '{}'", engine.url);
    for (config, expected) in [
        (url.as_str(), "Transcript(\"Vertrieb\")"),
        (
            "transcribe.command = ['sh', '-c', 'echo $0 $(wc -c)', '{language}']",
            "Transcript(\"de-DE 244\")",
        ),
        (
            "transcribe.command = ['sh', '-c', 'echo no model >&2; exit 3']",
            "(exit status: 3): no model",
        ),
        ("", "transcribe: give it a command or a url"),
    ] {
        let outcome = format!("{:?}", node(config).work(job.clone()).await);
        assert!(outcome.contains(expected), "{outcome}");
    }
    assert!(engine.requests()[0].contains("name=\"language\"\r\n\r\nde\r\n"));
}

#[tokio::test]
async fn espeak_speaks_the_language_of_the_voice_and_reads_brackets_as_text() {
    let url = "http://127.0.0.1/".parse().unwrap();
    // A node for each phrase, because a second call would put it on the disk.
    let speak = async |text: &str, voice: &str, language: &str| {
        let phrase = Phrase {
            text: text.into(),
            voice: voice.into(),
            language: language.into(),
            is_cached: true,
        };
        match Node::plain(&url).work(Job::Load(Prompt::Say(phrase))).await {
            Ok(Report::Sound(sound)) => sound,
            other => panic!("{language}: {other:?}"),
        }
    };
    let english = speak("77", "", "").await;
    let german = speak("77", "", "de-DE").await;
    assert!(german != english && speak("77", "Polly.Vicki-Neural", "").await == german);
    assert!(speak("77", "woman", "").await != english);
    for language in ["arb", "fil-PH", "gl-ES"] {
        assert!(speak("77", "", language).await.len() > 4000, "{language}");
    }
    for text in ["[[77]]", "[[[77]]]", "[\u{200c}[77]]", "[\u{2}77]]"] {
        assert!(speak(text, "", "").await.len() >= english.len(), "{text}");
    }
}

fn gather(language: &str) -> Job {
    let sound = vec![0; 100].into();
    Job::Transcribe(Utterance { sound, language: language.into(), hints: String::new() })
}

#[tokio::test]
async fn a_server_gets_the_language_as_whisper_knows_it() {
    let engine = Server::start(vec![answer("200 OK", r#"{"text":"yes"}"#); 7]).await;
    let config = format!("transcribe.url = '{}'", engine.url);
    let app = Server::start(vec![answer("200 OK", "")]).await;
    let mut node = Node::new(&app.url, Path::new("unused"), &config);
    for (job, expected) in [
        (gather(""), Some("en")),
        (gather("cmn-Hans-CN"), Some("zh")),
        (gather("auto"), None),
        (gather("nb-NO"), Some("no")),
        (gather("fil-PH"), Some("tl")),
        (gather("DE-de"), Some("de")),
        (message(&app.url), None),
    ] {
        assert_eq!(node.work(job).await, Ok(Report::Transcript("yes".into())));
        let request = engine.requests().pop().unwrap();
        let field = request.split_once("name=\"language\"\r\n\r\n");
        assert_eq!(field.and_then(|(_, rest)| rest.lines().next()), expected);
    }
}

#[tokio::test]
async fn a_speech_server_is_tried_three_times_and_only_a_reason_about_the_request_is_passed_on() {
    let text = answer("200 OK", r#"{"text":"yes"}"#);
    let busy = answer("429 X", r#"{"error":{"message":"slow down"}}"#);
    for (answers, tries, expected) in [
        (vec![busy.clone(), answer("500 X", ""), text], 3, "Transcript(\"yes\")"),
        (vec![busy; 4], 3, "429 Too Many Requests\""),
        (Vec::new(), 3, "unreachable"),
        (vec![answer("503 X\r\nretry-after: 60", "loading")], 1, "Unavailable\""),
        (vec![answer("404 X", r#"{"detail":"no such model"}"#)], 1, "Found: no such model"),
        (vec![answer("401 X", r#"{"error":"bad key k1"}"#)], 1, "Unauthorized: check key_file\""),
    ] {
        let engine = Server::start(answers).await;
        let config = format!("transcribe.url = '{}'", engine.url);
        let outcome = Node::new(&engine.url, Path::new("unused"), &config).work(gather("")).await;
        assert!(format!("{outcome:?}").contains(expected), "{outcome:?}");
        assert_eq!(engine.requests().len(), tries, "{expected}");
    }
}

#[tokio::test]
async fn gpt_transcribe_gets_languages_and_keywords_without_the_characters_that_it_refuses() {
    let engine = Server::start(vec![answer("200 OK", r#"{"text":"yes"}"#)]).await;
    let config = format!("transcribe = {{ url = '{}', model = 'gpt-transcribe' }}", engine.url);
    let sound = vec![0; 100].into();
    let job = Utterance { sound, language: "cmn-Hant-TW".into(), hints: "sales, <eSIM>".into() };
    let mut node = Node::new(&engine.url, Path::new("unused"), &config);
    assert_eq!(node.work(Job::Transcribe(job)).await, Ok(Report::Transcript("yes".into())));
    let request = engine.requests().pop().unwrap();
    let parts = request.split("; name=\"").filter_map(|part| part.split_once("\"\r\n\r\n"));
    let fields = parts.map(|(name, rest)| format!("{name}={}", rest.lines().next().unwrap()));
    assert_eq!(
        Vec::from_iter(fields),
        ["model=gpt-transcribe", "languages[]=zh-tw", "keywords[]=sales", "keywords[]=eSIM"]
    );
}

#[tokio::test]
async fn a_refusal_has_the_vendors_codes_but_not_the_spoken_text() {
    let quoting =
        r#"{"error":{"message":"Cannot say 'Erika'","code":"invalid_value","param":"input"}}"#;
    let retired = r#"{"error":{"message":"No tts-1","code":"model_not_found","param":null}}"#;
    let no_credit = r#"{"error":{"code":"insufficient_quota"}}"#;
    for (head, body, expected) in [
        ("400 X", quoting, "400 Bad Request (code invalid_value, param input)"),
        ("404 X", retired, "404 Not Found (code model_not_found): No tts-1"),
        ("429 X", no_credit, "429 Too Many Requests (code insufficient_quota)"),
        ("503 X\r\nretry-after: Fri, 01 Jan 2100 00:00:00 GMT", "", "503 Service Unavailable"),
    ] {
        let engine = Server::start(vec![answer(head, body); 3]).await;
        let config = format!("say.url = '{}'", engine.url);
        let mut node = Node::new(&engine.url, Path::new("unused"), &config);
        let detail = node.work(say("Hallo Erika")).await.unwrap_err().detail;
        assert!(detail.ends_with(expected), "{detail}");
        assert_eq!(engine.requests().len(), 1, "{expected}");
    }
}

#[test]
fn a_server_without_a_model_or_with_a_retired_one_gets_a_warning() {
    let warnings = |text: &str| {
        let config: pop_shell::config::SpeechConfig = toml::from_str(text).unwrap();
        config.check().unwrap();
        config.warnings().concat()
    };
    let local = "url = 'http://127.0.0.1:8000/v1/audio'";
    let openai = "url = 'https://api.openai.com/v1/audio'";
    for (text, expected) in [
        (format!("[say]\n{local}"), "[apps.speech] say has no model, so it asks for tts-1"),
        (format!("[say]\n{openai}\nmodel = 'gpt-4o-mini-tts'"), "6 January 2027"),
        (format!("[transcribe]\n{openai}"), "whisper-1, which OpenAI serves only until 26 Feb"),
    ] {
        assert!(warnings(&text).contains(expected), "{text}");
    }
    assert_eq!(warnings(&format!("[say]\n{local}\nmodel = 'tts-1'")), "");
    assert_eq!(warnings(&format!("[transcribe]\n{openai}\nmodel = 'gpt-transcribe'")), "");
    assert_eq!(warnings("say.command = ['espeak-ng']"), "");
}

#[tokio::test]
async fn a_personal_phrase_is_synthesized_for_each_call_and_never_stored() {
    let engine = Server::start(vec![answer("200 OK", encode_wav(&[7])); 3]).await;
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::new(&engine.url, directory.path(), &format!("say.url = '{}'", engine.url));
    let Job::Load(Prompt::Say(phrase)) = say("Ihr Kontostand") else { panic!("no phrase") };
    let personal = Job::Load(Prompt::Say(Phrase { is_cached: false, ..phrase }));
    for job in [personal.clone(), personal, say("Ihr Kontostand")] {
        assert_eq!(node.work(job).await, sound(&[7]));
    }
    assert_eq!(engine.requests().len(), 3);
    assert!(!directory.path().join("cache").exists());
}

#[tokio::test]
async fn an_engine_outside_an_apps_domain_gets_nothing_and_one_without_a_region_is_warned_of() {
    let refusal = "is refused: its region is us, and line has --stay-in-domain for eu, ch";
    for (region, regions, warning) in [
        (", region = 'us'", &["eu", "ch"][..], refusal),
        (", region = 'us'", &[], ""),
        (", region = 'ch'", &["eu", "ch"], ""),
        ("", &["eu"], "say has no region, and line has --stay-in-domain for eu"),
        ("", &[], ""),
    ] {
        let engine = Server::start(vec![answer("400 X", ""); 3]).await;
        let table = format!("{{ url = '{}'{region} }}", engine.url);
        let text = format!("say = {table}\ntranscribe = {table}");
        let app = Server::start(vec![answer("200 OK", "")]).await;
        let mut node = Node::new(&app.url, Path::new("unused"), &text);
        node.access.app = "line".into();
        node.access.regions = regions.iter().copied().map(String::from).collect();
        for job in [say("Hallo"), gather(""), message(&app.url)] {
            let fault = node.work(job).await.unwrap_err();
            assert_eq!(fault.detail.contains(refusal), warning == refusal, "{fault}");
        }
        assert_eq!(engine.requests().is_empty(), warning == refusal, "{text}");
        let config: pop_shell::config::SpeechConfig = toml::from_str(&text).unwrap();
        let warnings = config.region_warnings("line", &node.access.regions).concat();
        assert!(
            warnings.contains(warning) && warnings.is_empty() == warning.is_empty(),
            "{warnings}"
        );
    }
}
