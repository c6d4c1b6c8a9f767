//! Certificates are OpenSSL's, and the other side's tokens are those of secsipidx and Kamailio.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Instant, SystemTime};

use anyhow::ensure;
use chaos::lab::SIP_PORT;
use chaos::lab::web::WebServer;
use tests::peers::config::Values;
use tests::peers::kamailio::Kamailio;
use tokio::net::{TcpListener, UdpSocket};

use super::*;
use crate::interop::beside;
use crate::run;

const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(1);
/// It leads to a callee who is busy.
const BUSY: &str = "+12025550101";

/// The extension is a TNAuthList with one service provider code.
const PKI: &str = r#"
key() { openssl ecparam -name prime256v1 -genkey -noout -out "$1.key"; }
issue() {
  key "$1"
  echo "$3" > extensions
  openssl req -new -key "$1.key" -subj "/CN=$1" | faketime -f "${4:-+0}" openssl x509 -req -CA "$2.pem" -CAkey "$2.key" -extfile extensions -out "$1.pem"
}
code=1.3.6.1.5.5.7.1.26=DER:30:08:a0:06:16:04:31:32:33:34
for root in root rogue; do key $root; openssl req -x509 -key $root.key -subj /CN=$root -out $root.pem; done
issue intermediate root basicConstraints=critical,CA:TRUE
issue chained intermediate $code
cat intermediate.pem >> chained.pem
issue ours root $code
issue carrier root $code
issue stranger rogue $code
issue old root $code -60d
issue website root keyUsage=digitalSignature
touch index
printf '[ca]\ndefault_ca=x\n[x]\ndatabase=index\ncertificate=root.pem\nprivate_key=root.key\ndefault_md=sha256\ndefault_crl_days=1\n' > ca.cnf
openssl ca -config ca.cnf -gencrl -out crl.pem"#;

fn shell(dir: &Path, script: &str) -> Result<String> {
    let output = Command::new("sh").args(["-ec", script]).current_dir(dir).output()?;
    let [out, errors] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    ensure!(output.status.success(), "{script}\n{out}{errors}");
    Ok(out.trim().to_owned())
}

/// fra1 verifies and signs. iad1 does neither.
struct Stage {
    scene: Scene,
    pki: PathBuf,
    /// The app, and the host of all certificates.
    web: WebServer,
    _busy: Agent,
}

impl Stage {
    async fn start() -> Result<Self> {
        let mesh = prepare()?;
        let pki = mesh.dir().join("stir");
        std::fs::create_dir(&pki)?;
        shell(&pki, PKI)?;
        let (carrier, served) = (mesh.site("fra1")?.carrier, pki.clone());
        let serve = move |request: &chaos::lab::web::Request| {
            let file = std::fs::read(served.join(&request.path[1..]));
            file.unwrap_or_else(|_| "<Response><Gather timeout='30'/></Response>".into())
        };
        let web = WebServer::start(carrier, Box::new(serve)).await?;
        let (url, dir) = (&web.url, pki.display());
        let table = format!(
            "[stir]\ntrust_anchors = ['{dir}/root.pem']\nrevocation_lists = ['{dir}/crl.pem']\nrevocation_signers = ['{dir}/root.pem']\nreach = ['{carrier}']
            timeout_ms = 1000\nkey = '{dir}/ours.key'\ncertificate_url = '{url}/ours.pem'"
        );
        configure(&mesh, "fra1", &table)?;
        let mesh = mesh.bring_up().await?;
        let office = beside(beside(carrier));
        let default_reply = chaos::endpoint::Reply::Refuse(486);
        let busy =
            Agent::start(Config { default_reply, ..Config::new((office, SIP_PORT).into()) })?;
        let commands = format!(
            "trunks put telco --pop fra1 --source {carrier} --may-call own
            trunks put office --pop fra1 --host {office}
            tenants put acme
            apps put line --tenant acme --url {url}/line
            numbers import-block {HOTLINE} --count 10 --pool main
            numbers allocate {HOTLINE} --tenant acme --to app/line
            numbers allocate {BUSY} --tenant acme --to office"
        );
        operate(&mesh, &commands).await?;
        Ok(Self { scene: Scene { mesh, revision: 0 }, pki, web, _busy: busy })
    }

    /// Later flags replace the defaults. With header parameters, secsipidx ignores `-iat`.
    fn sign(&self, signer: &str, flags: &str) -> Result<String> {
        let (from, to, url) = (&CALLER[1..], &HOTLINE[1..], &self.web.url);
        let mode = if flags.contains("-iat") { "sign" } else { "sign-full" };
        let claims = format!("-a A -o {from} -d {to} -x5u {url}/{signer}.pem {flags}");
        shell(&self.pki, &format!("secsipidx -{mode} -k {signer}.key {claims}"))
    }

    /// Calls the hotline with a token, hangs up, and returns the result in the call's record.
    async fn verify(&self, token: &str) -> Result<String> {
        let socket = UdpSocket::bind((self.scene.carrier("fra1")?, 0)).await?;
        let (us, pop) = (socket.local_addr()?, self.scene.sip("fra1")?);
        let id = format!("{}-{}", us.port(), self.scene.cdrs("fra1")?.len());
        let head = |method: &str, sequence: u8, to: &str| {
            format!(
                "{method} sip:{HOTLINE}@{pop} SIP/2.0\r\nVia: SIP/2.0/UDP {us};branch=z9hG4bK{id}{method}\r\n{to}\r\n\
                 From: <sip:{CALLER}@{us}>;tag=1\r\nCall-ID: {id}\r\nCSeq: {sequence} {method}\r\nMax-Forwards: 70\r\n"
            )
        };
        let ip = us.ip();
        let invite = head("INVITE", 1, &format!("To: <sip:{HOTLINE}@{pop}>"))
            + &format!(
                "Identity: {token}\r\nContact: <sip:{us}>\r\nContent-Type: application/sdp\r\n\r\n\
                 v=0\r\no=- 1 1 IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\nm=audio 9 RTP/AVP 0\r\n"
            );
        socket.send_to(invite.as_bytes(), pop).await?;
        let mut response = String::new();
        while !response.starts_with("SIP/2.0 200") {
            let mut buffer = Vec::with_capacity(4_096);
            tokio::time::timeout(TIMEOUT, socket.recv_buf(&mut buffer))
                .await
                .context(response)??;
            response = String::from_utf8(buffer)?;
        }
        let to = response.lines().find(|line| line.starts_with("To:")).context("no To")?;
        for request in [head("ACK", 1, to), head("BYE", 2, to)] {
            socket.send_to(format!("{request}\r\n").as_bytes(), pop).await?;
        }
        let is_ours = |cdr: &Value| cdr["sip_in"]["call_id"] == id.as_str();
        let find = async || Ok(self.scene.cdrs("fra1")?.into_iter().find(is_ours));
        let record = eventually("the record", TIMEOUT, find).await?;
        Ok(record["stir"]["result"].as_str().context("no result")?.to_owned())
    }
}

#[test]
fn a_token_of_secsipidx_passes_and_each_fault_has_its_reason() {
    run(async {
        let stage = Stage::start().await?;
        let token = stage.sign("carrier", "")?;
        assert_eq!(stage.verify(&token).await?, "passed");
        assert_eq!(stage.web.posts()[0].field("StirVerstat"), "TN-Validation-Passed-A");
        assert_eq!(stage.verify(&token).await?, "replayed");

        let lower = stage.sign("carrier", "-a C")?;
        let claims = |token: &str| token.split('.').nth(1).unwrap_or_default().to_owned();
        let altered = lower.replace(&claims(&lower), &claims(&token));
        assert_eq!(stage.verify(&altered).await?, "bad_signature");
        let long_ago = format!("-iat {}", SystemTime::UNIX_EPOCH.elapsed()?.as_secs() - 90);
        for (signer, flags, expected) in [
            ("chained", "", "passed"),
            ("carrier", &long_ago, "expired"),
            ("carrier", "-d 12025550199", "wrong_destination"),
            ("carrier", "-o 12025550199", "wrong_caller"),
            ("stranger", "", "untrusted"),
            ("old", "", "certificate_expired"),
            ("website", "", "not_authorized"),
        ] {
            assert_eq!(
                stage.verify(&stage.sign(signer, flags)?).await?,
                expected,
                "{signer} {flags}"
            );
        }

        shell(
            &stage.pki,
            "openssl ca -config ca.cnf -revoke carrier.pem; openssl ca -config ca.cnf -gencrl -out crl.pem",
        )?;
        eventually("the revocation", TIMEOUT, async || {
            Ok((stage.verify(&stage.sign("carrier", "")?).await? == "revoked").then_some(()))
        })
        .await?;
        shell(&stage.pki, "echo damaged > crl.pem")?;
        doctor_finds(&stage.scene.mesh, "stir_trust_outdated").await?;
        assert_eq!(stage.verify(&stage.sign("carrier", "")?).await?, "revoked");
        Ok(())
    });
}

#[test]
fn a_dead_certificate_host_delays_a_call_by_its_deadline_and_a_private_one_is_not_asked() {
    run(async {
        let stage = Stage::start().await?;
        let carrier = stage.scene.carrier("fra1")?;
        let mut delays = Vec::new();
        for (ip, is_asked) in [(beside(carrier), false), (carrier, true)] {
            let host = TcpListener::bind((ip, 0)).await?;
            let token =
                stage.sign("carrier", &format!("-x5u http://{}/a.pem", host.local_addr()?))?;
            let began = Instant::now();
            assert_eq!(stage.verify(&token).await?, "certificate_unavailable");
            delays.push(began.elapsed());
            assert_eq!(host.into_std()?.accept().is_ok(), is_asked);
        }
        assert!(
            (CERTIFICATE_TIMEOUT..delays[0] + CERTIFICATE_TIMEOUT + SLACK).contains(&delays[1]),
            "{delays:?}"
        );
        Ok(())
    });
}

#[test]
fn kamailio_and_secsipidx_accept_our_signature_and_we_accept_kamailios() {
    run(async {
        let stage = Stage::start().await?;
        let mesh = &stage.scene.mesh;
        let address = beside(stage.scene.carrier("fra1")?);
        let values = Values::default().with("pop", stage.scene.sip("fra1")?.ip());
        let values = values.with("pki", stage.pki.display()).with("url", &stage.web.url);
        let kamailio = Kamailio::start(mesh.dir(), "stir", address, values).await?;
        let commands = format!(
            "trunks put us --pop fra1 --host {address} --source {address} --set identity.sign=true
            routes put us --prefix 1312 --to us
            trunks put pbx --pop iad1 --source {} --may-call any --set identity.sign=true --set identity.allowed_callers=+1202
            tenants set acme --trunks pbx",
            stage.scene.carrier("iad1")?
        );
        operate(mesh, &commands).await?;
        let log = || std::fs::read_to_string(kamailio.log()).unwrap_or_default();

        // The call enters at iad1, and is signed where it leaves.
        let pbx = Phones::start(mesh, "iad1")?;
        for (from, attestation) in [(HOTLINE, "A"), ("+12025550188", "B")] {
            assert_eq!(pbx.call(from, CALLER).await?, End::Refused(486), "{}", log());
            assert_eq!(
                record_of(&stage.scene, "fra1", from).await?["sip_out"]["signature"],
                attestation
            );
            let log = log();
            let token = log.rsplit("Identity: ").next().and_then(|rest| rest.lines().next());
            std::fs::write(stage.pki.join("token"), token.context("no token")?)?;
            let check = |root| {
                format!(
                    "secsipidx -check -fidentity token -p ours.pem -expire 60 -cert-verify 5 -ca-file {root}.pem"
                )
            };
            shell(&stage.pki, &check("root"))?;
            assert!(shell(&stage.pki, &check("rogue")).is_err());
        }
        shell(&stage.pki, "cp carrier.pem ours.pem")?;
        assert_eq!(pbx.call(HOTLINE, CALLER).await?, End::Refused(438));

        let proxy = SocketAddr::new(address, SIP_PORT);
        Phones { proxy, ..pbx }.call(CALLER, BUSY).await?;
        let record = record_of(&stage.scene, "fra1", CALLER).await?;
        assert_eq!(record["stir"]["verstat"], "TN-Validation-Passed-B", "{record} {}", log());
        doctor_finds(mesh, "stir_key_missing").await
    });
}
