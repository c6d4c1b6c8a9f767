//! Torture messages in the classes of RFC 4475 and RFC 5118, by TCP and by TLS, each on its own connection.

#[path = "../../../../pop-node/sip/src/sip/tests/torture/corpus.rs"]
mod corpus;

use anyhow::{Context, Result};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader};
use tokio::net::TcpSocket;

use super::{Stage, TIMEOUT};

/// A name, a message, and the status that it must get.
type Exchange = (&'static str, Vec<u8>, u16);

/// The answer, the section, and a host and a Via with its peculiarity.
const RFC5118: &[(u16, &str, &str, &str)] = &[
    (200, "4.1", "[2001:db8::5]", "[2001:db8::7]"),
    (400, "4.2", "2001:db8::5", "[2001:db8::7]"),
    (200, "4.3", "[2001:db8::5:5080]", "[2001:db8::7]"),
    (200, "4.4", "[2001:db8::5]:5080", "[2001:db8::7]"),
    (200, "4.5a", "[::5]", "[::7];received=[2001:db8::8]"),
    (200, "4.5b", "[::5]", "[::7];received=2001:db8::8"),
    (200, "4.7", "[::5]", "[2001:db8::7]:5070, SIP/2.0/UDP 192.0.2.7, SIP/2.0/TCP [::7]"),
    (200, "4.9", "[::ffff:192.0.2.5]", "[::ffff:192.0.2.7]:5070"),
    (200, "4.10a", "[2001:db8::192.0.2.5]", "[::7]"),
    (200, "4.10b", "[2001:db8:::192.0.2.5]", "[::7]"),
];

pub(super) async fn judge_answers(stage: &Stage) -> Result<()> {
    check_statuses(stage, own_messages).await
}

fn own_messages(transport: &str) -> Result<Vec<Exchange>> {
    let mut exchanges = Vec::new();
    for case in corpus::cases(transport) {
        if let Some(status) = case.expected("pop") {
            exchanges.push((case.name, case.bytes, status.parse()?));
        }
    }
    for &(status, section, host, via) in RFC5118 {
        exchanges.push((section, options(&format!("{section}{transport}"), host, via), status));
    }
    Ok(exchanges)
}

async fn check_statuses(stage: &Stage, exchanges: fn(&str) -> Result<Vec<Exchange>>) -> Result<()> {
    let mut wrong = Vec::new();
    for transport in ["tcp", "tls"] {
        stage.put("openssl", stage.peer, &format!("transport={transport}")).await?;
        for (name, mut message, status) in exchanges(transport)? {
            if message.starts_with(b"SIP/") {
                // A response is dropped, so the first answer is the 200 to a request that follows it.
                message.extend(options(&format!("{name}.{transport}"), "mesh.test", "peer.test"));
            }
            let answer = ask(stage, transport, &message).await;
            let answer = answer.with_context(|| format!("{name} by {transport}"))?;
            if !answer.starts_with(&format!("SIP/2.0 {status} ")) {
                wrong.push(format!("{name} by {transport}: {answer} instead of {status}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    Ok(())
}

fn options(id: &str, host: &str, via: &str) -> Vec<u8> {
    let text = format!(
        "OPTIONS sip:{host} SIP/2.0\r\nVia: SIP/2.0/TCP {via};branch=z9hG4bK{id}\r\n\
         To: sip:b@{host}\r\nFrom: <sip:a@[::7]>;tag=1\r\nCall-ID: {id}\r\nCSeq: 1 OPTIONS\r\n\
         Content-Length: 0\r\n\r\n"
    );
    text.into_bytes()
}

async fn ask(stage: &Stage, transport: &str, message: &[u8]) -> Result<String> {
    let pop = stage.pop;
    let peer = stage.peer;
    if transport == "tls" {
        let mut client =
            stage.openssl(&format!("s_client -quiet -bind {peer}:0 -connect {pop}"))?;
        client.stdin.as_mut().context("no input")?.write_all(message).await?;
        return read_final_status(client.stdout.take().context("no output")?).await;
    }
    let socket = TcpSocket::new_v4()?;
    socket.bind((peer, 0).into())?;
    let mut connection = socket.connect(stage.scene.sip("fra1")?).await?;
    connection.write_all(message).await?;
    read_final_status(connection).await
}

async fn read_final_status(from: impl AsyncRead + Unpin) -> Result<String> {
    let mut lines = BufReader::new(from).lines();
    loop {
        let line = tokio::time::timeout(TIMEOUT, lines.next_line()).await??.context("closed")?;
        if line.starts_with("SIP/2.0 ") && !line.starts_with("SIP/2.0 1") {
            return Ok(line);
        }
    }
}

/// The messages of RFC 4475 itself, which are read from beside the checkout.
mod conformance {
    use anyhow::{Context, Result};

    use super::{Exchange, Stage, check_statuses};

    /// The answers of a user agent that is no registrar and has none of these users. `clerr` and `baddn` are
    /// left out: on a stream they have not ended yet.
    const RFC4475: &[(u16, &str)] = &[
        (200, "lwsdisp semiuri transports badaspec badbranch zeromf"),
        (200, "unreason noreason scalarlg bigcode bcast"),
        (400, "badinv01 ncl scalar02 quotbal ltgtruri lwsruri lwsstart trws escruri regbadct"),
        (400, "mismatch01 mismatch02 insuf multi01 mcl01 inv2543"),
        (404, "esc01 longreq baddate"),
        (405, "escnull dblreq unksm2 regaut01 cparam01 cparam02 regescrt mpart01"),
        (406, "sdp01"),
        (415, "invut"),
        (416, "unkscm novelsc"),
        (420, "bext01"),
        (481, "wsinv"),
        (501, "intmeth esc02"),
        (505, "badvers"),
    ];

    #[test]
    fn rfc4475_messages_get_their_statuses_by_tcp_and_tls() {
        crate::run(async {
            let stage = Stage::start().await?;
            check_statuses(&stage, rfc_messages).await
        });
    }

    fn rfc_messages(transport: &str) -> Result<Vec<Exchange>> {
        let mut exchanges = Vec::new();
        for &(status, names) in RFC4475 {
            for name in names.split(' ') {
                exchanges.push((name, load(name, transport)?, status));
            }
        }
        Ok(exchanges)
    }

    fn load(name: &str, transport: &str) -> Result<Vec<u8>> {
        let path = tests::root().join(format!("../shared/rfc4475/{name}.dat"));
        let bytes = std::fs::read(&path).with_context(|| format!("no {}", path.display()))?;
        if bytes.starts_with(b"SIP/") {
            return Ok(bytes);
        }
        let Ok(text) = str::from_utf8(&bytes) else { return Ok(bytes) };
        // Without a Call-ID and a branch of its own, it would pass for a retransmission of another.
        let id = format!("{name}.{transport}");
        Ok(text
            .replace(&format!("{name}."), &id)
            .replace("bKkdjuw", &format!("bK{id}"))
            .into_bytes())
    }
}
