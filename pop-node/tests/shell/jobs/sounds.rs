use app_core::job::{Phrase, Prompt, Reason, Utterance};
use app_core::sound::encode_wav;

use super::*;

fn say(text: &str) -> Job {
    Job::Load(Prompt::Say(Phrase {
        text: text.into(),
        voice: "Polly.Vicki".into(),
        language: "de-DE".into(),
    }))
}

fn sound(samples: &[i16]) -> Result<Report, Fault> {
    Ok(Report::Sound(samples.into()))
}

#[tokio::test]
async fn a_prompt_is_fetched_once_for_all_and_again_when_it_has_changed() {
    let head = |status| format!("{status} X\r\netag: \"1\"\r\ncache-control: no-cache");
    let answers = vec![
        answer(&head(200), encode_wav(&[1])),
        answer(&head(304), ""),
        answer(&head(200), encode_wav(&[2])),
    ];
    let server = Server::start(answers).await;
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::new(&server.url, directory.path(), "");
    let load = Job::Load(Prompt::Url(server.url.clone()));
    (0..20).for_each(|job| node.start(JobId(job), load.clone()));
    for _ in 0..20 {
        assert_eq!(Ok(node.next().await), sound(&[1]));
    }
    // Unchanged, changed, and with the server down.
    for sample in [1, 2, 2] {
        assert_eq!(node.work(load.clone()).await, sound(&[sample]));
    }
    assert!(server.requests()[1].contains("if-none-match: \"1\""));
    node.access.urls.clear();
    assert_eq!(node.work(load).await.unwrap_err().reason, Reason::OutOfReach);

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
