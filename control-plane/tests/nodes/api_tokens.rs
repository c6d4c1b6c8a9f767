//! API tokens against real nodes. Tokens arrive over the gateway's certificate, as in production.

use std::process::Command;

use prost::Message as _;
use proto::control::{self as c, ApiTokenKind};
use proto::identity::Kind;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::api_refusals::{Raw, reason};
use crate::cluster::{Cluster, eventually, meshctl_program};

/// The methods that refuse every token, by prefix.
const CERTIFICATES_ONLY: [&str; 11] = [
    "/voxmesh.control.v1.Apps/RevokeUserForApp",
    "/voxmesh.control.v1.Audit/EraseForApp",
    "/voxmesh.control.v1.Billing/Claim",
    "/voxmesh.control.v1.Callers/EditForApp",
    "/voxmesh.control.v1.Caps/Lease",
    "/voxmesh.control.v1.Enrollment/",
    "/voxmesh.control.v1.Pops/Heartbeat",
    "/voxmesh.control.v1.Pops/Register",
    "/voxmesh.control.v1.Pops/Resign",
    "/voxmesh.control.v1.Watch/",
    "/voxmesh.raft.v1.Peer/",
];

/// A certificate's name, and the `authorization` header if there is one.
#[derive(Clone)]
struct Caller(&'static str, Option<String>);

const ANNA: Caller = Caller("anna", None);
const GATEWAY: Caller = Caller("console", None);
const PORTAL: Caller = Caller("portal", None);

fn bearer(secret: &str) -> Caller {
    Caller("console", Some(format!("Bearer {secret}")))
}

/// Asks node 1, which `meshctl` asks too, so that it has applied every earlier change.
async fn ask(cluster: &Cluster, who: &Caller, rpc: &str, body: Vec<u8>) -> Result<Vec<u8>, Status> {
    ask_over(connect(cluster, who), who, rpc, body).await
}

fn connect(cluster: &Cluster, who: &Caller) -> Channel {
    cluster.channel(cluster.alive().next().unwrap(), who.0)
}

async fn ask_over(
    channel: Channel,
    who: &Caller,
    rpc: &str,
    body: Vec<u8>,
) -> Result<Vec<u8>, Status> {
    let path = if rpc.starts_with('/') { rpc.into() } else { format!("/voxmesh.control.v1.{rpc}") };
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.unwrap();
    let mut request = Request::new(body);
    if let Some(header) = &who.1 {
        request.metadata_mut().insert("authorization", header.parse().unwrap());
    }
    Ok(grpc.unary(request, path.try_into().unwrap(), Raw).await?.into_inner())
}

/// Returns the reason of a refusal, or "OK".
fn verdict<T>(answer: Result<T, Status>) -> String {
    answer.map_or_else(|status| reason(&status).to_owned(), |_| "OK".into())
}

async fn whoami(cluster: &Cluster, who: &Caller) -> Result<c::WhoamiResponse, Status> {
    let answer = ask(cluster, who, "ApiTokens/Whoami", Vec::new()).await?;
    Ok(c::WhoamiResponse::decode(answer.as_slice()).unwrap())
}

fn options(request_id: &str) -> Option<c::WriteOptions> {
    Some(c::WriteOptions { request_id: request_id.into(), ..<_>::default() })
}

/// Creates the token whose secret is `words`: a principal, its groups and any `#comment`.
async fn create(cluster: &Cluster, by: &Caller, kind: ApiTokenKind, words: &str) -> String {
    let mut names = words.split(',').filter(|word| !word.starts_with('#')).map(str::to_owned);
    let token = Some(c::ApiToken {
        kind: kind.into(),
        principal: names.next().unwrap(),
        groups: names.collect(),
        secret_sha256: Sha256::digest(words).to_vec(),
        ..<_>::default()
    });
    let request = c::CreateApiTokenRequest { options: options(words), token, ttl_ms: 0 };
    verdict(ask(cluster, by, "ApiTokens/Create", request.encode_to_vec()).await)
}

async fn log_in(cluster: &Cluster, words: &str) -> Caller {
    assert_eq!(create(cluster, &GATEWAY, ApiTokenKind::Session, words).await, "OK");
    settle(cluster);
    bearer(words)
}

pub(crate) fn attempt(cluster: &Cluster, line: &str) -> Result<String, String> {
    let mut command = Command::new(meshctl_program());
    command.args(cluster.connection("anna")).args(["--output", "json"]).args(line.split(' '));
    let Ok(output) = command.output() else { return Err("meshctl does not start".into()) };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Makes a linearizable read, after which node 1 has applied every acknowledged write.
fn settle(cluster: &Cluster) {
    attempt(cluster, "tokens list").unwrap();
}

pub(crate) fn meshctl(cluster: &Cluster, line: &str) -> Value {
    let printed = attempt(cluster, line).unwrap();
    settle(cluster);
    serde_json::from_str(&printed).unwrap()
}

fn program(cluster: &Cluster, arguments: &str) -> Caller {
    bearer(meshctl(cluster, &format!("tokens create --api {arguments}"))["token"].as_str().unwrap())
}

async fn start_cluster() -> Cluster {
    let cluster = Cluster::start().await;
    cluster.issue("ca", Kind::Service, "console", "eu");
    let dry_run = async || attempt(&cluster, "tokens create --api x --dry-run").ok();
    eventually("the feature level has risen", dry_run).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_worth_its_roles_and_no_more() {
    let cluster = start_cluster().await;
    tokens_name_only_services_and_users(&cluster).await;
    the_gateway_can_only_create_sessions(&cluster).await;
    a_bad_token_never_falls_back_to_the_certificate(&cluster).await;
    users_start_with_no_rights_and_gain_those_of_their_groups(&cluster).await;
    denials_name_the_user_and_not_the_gateway(&cluster).await;
    nobody_creates_a_stronger_token(&cluster).await;
    a_login_link_only_gives_one_session(&cluster).await;
    anyone_may_end_their_own_session_only(&cluster).await;
    a_revocation_ends_tokens_and_sessions(&cluster).await;
    app_tokens_may_expire(&cluster);
    a_node_acts_for_a_tenant_only_with_its_valid_app_token(&cluster).await;
    tokens_cannot_renew_watch_or_act_as_nodes(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_token_is_judged_like_a_certificate_and_expires_without_a_quorum() {
    let mut cluster = start_cluster().await;
    meshctl(&cluster, "tenants put acme");
    meshctl(&cluster, "roles bind user/boss admin");
    a_login_link_only_gives_one_session(&cluster).await;
    the_doctor_warns_before_a_token_expires(&cluster).await;
    every_rpc_gives_a_token_and_a_certificate_the_same_decision(&cluster).await;
    sessions_work_and_tokens_expire_without_a_quorum(&mut cluster).await;
}

async fn tokens_name_only_services_and_users(cluster: &Cluster) {
    for words in ["operator/x", "pop/x", "control/1", "group/x", "user/*", "user/A", "user/a/b"] {
        assert_eq!(
            create(cluster, &ANNA, ApiTokenKind::Program, words).await,
            "INVALID",
            "{words}"
        );
    }
    assert!(attempt(cluster, "tokens create --api console").unwrap_err().contains("the gateway's"));
    let refusal =
        attempt(cluster, "tokens create --api long --role viewer --ttl 400d").unwrap_err();
    assert!(refusal.contains("at most a year"), "{refusal}");
    assert!(!meshctl(cluster, "roles list").to_string().contains("service/long"));
    program(cluster, "ci");
    let listed = meshctl(cluster, "tokens list --api");
    let ms = |field: &str| listed[0][field].as_u64().unwrap();
    assert_eq!(ms("expires_ms") - ms("created_ms"), 90 * 86_400_000);
    assert_eq!(meshctl(cluster, "tokens list"), Value::Array(Vec::new()));
}

async fn the_gateway_can_only_create_sessions(cluster: &Cluster) {
    let channel = connect(cluster, &GATEWAY);
    for method in proto::schema::methods() {
        // Config/Apply checks the rights for each change, and an empty request has none.
        if !["Enrollment/", "/Whoami", "Config/Apply"].iter().any(|open| method.contains(open)) {
            let answer = ask_over(channel.clone(), &GATEWAY, method, Vec::new()).await;
            assert_eq!(verdict(answer), "PERMISSION_DENIED", "{method}");
        }
    }
    for (kind, words) in [
        (ApiTokenKind::Program, "user/eve"),
        (ApiTokenKind::Login, "user/eve"),
        (ApiTokenKind::Session, "service/ci"),
    ] {
        assert_eq!(create(cluster, &GATEWAY, kind, words).await, "PERMISSION_DENIED", "{kind:?}");
    }
}

async fn a_bad_token_never_falls_back_to_the_certificate(cluster: &Cluster) {
    for header in ["Bearer vxa1-guess", "Bearer", "Basic YTpi", ""] {
        let who = Caller("anna", Some(header.into()));
        let answer = ask(cluster, &who, "Pops/List", Vec::new()).await;
        assert_eq!(verdict(answer), "API_TOKEN_INVALID", "{header}");
    }
    let weak = Caller("anna", program(cluster, "weak").1);
    assert_eq!(verdict(ask(cluster, &weak, "Pops/List", Vec::new()).await), "PERMISSION_DENIED");
}

async fn users_start_with_no_rights_and_gain_those_of_their_groups(cluster: &Cluster) {
    let bob = log_in(cluster, "user/bob+ops@example.com,sre").await;
    meshctl(cluster, "roles bind * viewer");
    assert_eq!(verdict(ask(cluster, &bob, "Pops/List", Vec::new()).await), "PERMISSION_DENIED");
    meshctl(cluster, "roles unbind * viewer");
    meshctl(cluster, "roles bind group/sre operator");
    assert_eq!(verdict(ask(cluster, &bob, "Pops/List", Vec::new()).await), "OK");
    assert_eq!(whoami(cluster, &bob).await.unwrap().roles, ["operator"]);
    // This question has an access check of its own.
    let about = Some(c::pop_question::About::Facts(<_>::default()));
    let question = Some(c::PopQuestion { number: 0, about });
    let request = c::AskPopRequest { pop_id: "fra1".into(), question, ..<_>::default() };
    let answer = ask(cluster, &bob, "Pops/Ask", request.encode_to_vec()).await;
    assert_ne!(verdict(answer), "PERMISSION_DENIED");
}

async fn denials_name_the_user_and_not_the_gateway(cluster: &Cluster) {
    let eve = log_in(cluster, "user/eve@example.com").await;
    assert_eq!(verdict(ask(cluster, &eve, "Caps/List", Vec::new()).await), "PERMISSION_DENIED");
    eventually("the denial is in the audit log", async || {
        let answer = ask(cluster, &ANNA, "Audit/List", Vec::new()).await.unwrap();
        let rows = c::ListAuditResponse::decode(answer.as_slice()).unwrap().rows;
        rows.into_iter().find(|row| row.principal == "user/eve@example.com")
    })
    .await;
}

async fn nobody_creates_a_stronger_token(cluster: &Cluster) {
    let grant = "grant:tokens/*,api-tokens/user/*,api-tokens/group/guests,roles/viewer";
    meshctl(cluster, &format!("roles put issuer --grant {grant}"));
    let issuer = program(cluster, "issuer --role issuer");
    meshctl(cluster, "roles bind user/boss admin");
    meshctl(cluster, "roles bind group/guests viewer");
    for (kind, words, expected) in [
        (ApiTokenKind::Program, "user/temp,guests", "OK"),
        (ApiTokenKind::Program, "user/temp,unbound", "PERMISSION_DENIED"),
        (ApiTokenKind::Program, "service/ci", "PERMISSION_DENIED"),
        (ApiTokenKind::Program, "user/boss", "PERMISSION_DENIED"),
        (ApiTokenKind::Login, "user/boss", "PERMISSION_DENIED"),
        (ApiTokenKind::Session, "user/boss", "PERMISSION_DENIED"),
    ] {
        assert_eq!(create(cluster, &issuer, kind, words).await, expected, "{kind:?} {words}");
    }
}

async fn a_login_link_only_gives_one_session(cluster: &Cluster) {
    assert_eq!(create(cluster, &ANNA, ApiTokenKind::Login, "user/boss,#link").await, "OK");
    let link = bearer("user/boss,#link");
    assert_eq!(verdict(ask(cluster, &link, "Pops/List", Vec::new()).await), "PERMISSION_DENIED");
    let exchange = async |by: &Caller, secret: &str| {
        let secret_sha256 = Sha256::digest(secret).to_vec();
        let request = c::ExchangeApiTokenRequest { options: options(secret), secret_sha256 };
        let answer = ask(cluster, by, "ApiTokens/Exchange", request.encode_to_vec()).await;
        settle(cluster);
        verdict(answer)
    };
    assert_eq!(exchange(&link, "first").await, "OK");
    assert_eq!(exchange(&link, "second").await, "API_TOKEN_INVALID");
    assert_eq!(exchange(&bearer("first"), "third").await, "PERMISSION_DENIED");
    let session = whoami(cluster, &bearer("first")).await.unwrap().token.unwrap();
    assert_eq!(session.principal, "user/boss");
    assert_eq!(session.expires_ms - session.created_ms, 12 * 3_600_000);
    assert!(session.secret_sha256.is_empty());
}

async fn anyone_may_end_their_own_session_only(cluster: &Cluster) {
    let carol = log_in(cluster, "user/carol").await;
    let dave = log_in(cluster, "user/dave").await;
    let id = async |who| whoami(cluster, who).await.unwrap().token.unwrap().token_id;
    for (token_id, expected) in [(id(&dave).await, "PERMISSION_DENIED"), (id(&carol).await, "OK")] {
        let request = c::RevokeApiTokenRequest { options: options(&token_id), token_id };
        let answer = ask(cluster, &carol, "ApiTokens/Revoke", request.encode_to_vec()).await;
        assert_eq!(verdict(answer), expected);
    }
    meshctl(cluster, &format!("tokens revoke {}", id(&dave).await));
    for who in [carol, dave] {
        assert_eq!(verdict(whoami(cluster, &who).await), "API_TOKEN_INVALID");
    }
}

async fn a_revocation_ends_tokens_and_sessions(cluster: &Cluster) {
    let mut stolen = vec![program(cluster, "stolen --role admin")];
    for (by, words) in
        [(stolen[0].clone(), "user/boss,#child"), (bearer("user/boss,#child"), "user/x,#its")]
    {
        assert_eq!(create(cluster, &by, ApiTokenKind::Program, words).await, "OK");
        stolen.push(bearer(words));
    }
    stolen.push(log_in(cluster, "user/lost@example.com").await);
    meshctl(cluster, "pki revoke service/stolen");
    meshctl(cluster, "pki revoke user/lost@example.com");
    for who in stolen {
        assert_eq!(verdict(whoami(cluster, &who).await), "API_TOKEN_INVALID");
    }
    let again = log_in(cluster, "user/lost@example.com,#again").await;
    assert_eq!(verdict(whoami(cluster, &again).await), "OK");

    cluster.issue("ca", Kind::Service, "old-gateway", "eu");
    meshctl(cluster, "pki revoke service/old-gateway");
    assert_eq!(verdict(whoami(cluster, &Caller("old-gateway", again.1)).await), "REVOKED");
}

fn app_tokens_may_expire(cluster: &Cluster) {
    meshctl(cluster, "apps put support --url https://app.example/voice");
    meshctl(cluster, "apps tokens create support --ttl 1d");
    assert!(meshctl(cluster, "apps tokens list support")[0]["expires_ms"].is_u64());
}

async fn a_node_acts_for_a_tenant_only_with_its_valid_app_token(cluster: &Cluster) {
    meshctl(cluster, "tenants put acme");
    meshctl(cluster, "tenants put rival");
    meshctl(cluster, "apps put hotline --url https://app.example/voice --tenant acme");
    let create = |flags: &str| {
        let created = meshctl(cluster, &format!("apps tokens create hotline {flags}"));
        created["token"].as_str().unwrap().to_owned()
    };
    let brief = create("--role tenant-service --ttl 3s");
    let valid = create("--ttl 1d");
    let roleless = create("--principal service/roleless");
    let node = Caller("fra1", None);
    let block = async |who: &Caller, app_token: &str| {
        let request = c::EditCallersForAppRequest {
            app_token: app_token.into(),
            list: c::CallerList::Block.into(),
            number: "+493023125001".into(),
        };
        verdict(ask(cluster, who, "Callers/EditForApp", request.encode_to_vec()).await)
    };
    assert_eq!(block(&PORTAL, &valid).await, "PERMISSION_DENIED");
    assert_eq!(block(&node, &valid).await, "OK");
    for (tenant, blocked) in [("acme", 1), ("rival", 0)] {
        let request = c::GetCallersRequest { tenant: tenant.into(), ..<_>::default() };
        let answer = ask(cluster, &ANNA, "Callers/Get", request.encode_to_vec()).await.unwrap();
        assert_eq!(c::GetCallersResponse::decode(answer.as_slice()).unwrap().blocked, blocked);
    }
    let is_expired = async || (block(&node, &brief).await == "INVALID").then_some(());
    eventually("the app token expires", is_expired).await;
    for app_token in [brief, roleless, "unknown".into()] {
        assert_eq!(block(&node, &app_token).await, "INVALID");
        let revocation = c::RevokeUserForAppRequest {
            app_token: app_token.clone(),
            user: "u1".into(),
            issued_before_s: 1,
        };
        let refusal =
            ask(cluster, &node, "Apps/RevokeUserForApp", revocation.encode_to_vec()).await;
        assert!(refusal.unwrap_err().message().contains("app_token"));
        let request = c::EraseForAppRequest { request: None, app_token }.encode_to_vec();
        let refusal = ask(cluster, &node, "Audit/EraseForApp", request).await.unwrap_err();
        assert!(refusal.message().starts_with("app_token"), "{refusal}");
    }
}

async fn the_doctor_warns_before_a_token_expires(cluster: &Cluster) {
    eventually("the doctor names a token in the second half of its life", async || {
        // Tokens of several lifetimes, so that one is due however long a round takes.
        for seconds in [4, 16] {
            program(cluster, &format!("ending --ttl {seconds}s"));
        }
        let mut doctor = Command::new(meshctl_program());
        let output = doctor.args(cluster.connection("anna")).arg("doctor").output().unwrap();
        String::from_utf8(output.stdout).unwrap().find("the token of service/ending")
    })
    .await;
}

fn takes_only_certificates(method: &str) -> bool {
    CERTIFICATES_ONLY.iter().any(|prefix| method.starts_with(prefix))
}

async fn tokens_cannot_renew_watch_or_act_as_nodes(cluster: &Cluster) {
    let admin = program(cluster, "root --role admin");
    for method in proto::schema::methods().iter().filter(|it| takes_only_certificates(it)) {
        let refusal = ask(cluster, &admin, method, Vec::new()).await.unwrap_err();
        assert!(refusal.message().contains("not an API token"), "{method}: {refusal}");
    }
}

async fn every_rpc_gives_a_token_and_a_certificate_the_same_decision(cluster: &Cluster) {
    let token = program(cluster, "portal");
    let decision = async |channel: &Channel, who: &Caller, method: &str| {
        let refusal = ask_over(channel.clone(), who, method, Vec::new()).await.err();
        refusal
            .filter(|it| matches!(it.code(), Code::PermissionDenied | Code::Unauthenticated))
            .map(|it| it.message().to_owned())
    };
    let mut denied_before = usize::MAX;
    for role in ["tenant-service --tenant acme", "viewer", "operator", "admin"] {
        meshctl(cluster, &format!("roles bind service/portal {role}"));
        let mut denied = 0;
        let [direct, gateway] = [&PORTAL, &token].map(|who| connect(cluster, who));
        for method in proto::schema::methods().iter().filter(|it| !takes_only_certificates(it)) {
            let expected = decision(&direct, &PORTAL, method).await;
            assert_eq!(decision(&gateway, &token, method).await, expected, "{role}: {method}");
            denied += usize::from(expected.is_some());
        }
        assert!(denied < denied_before, "{role} allows more than the roles before it");
        denied_before = denied;
    }
}

async fn sessions_work_and_tokens_expire_without_a_quorum(cluster: &mut Cluster) {
    cluster.ready().await;
    let session = bearer("first");
    let brief = program(cluster, "brief --ttl 3s");
    cluster.kill(2);
    cluster.kill(3);
    let is_expired =
        async || (verdict(whoami(cluster, &brief).await) == "API_TOKEN_EXPIRED").then_some(());
    eventually("the token expires while log time stands still", is_expired).await;
    let local = c::ListPopsRequest { consistency: c::ReadConsistency::Local.into(), read: None };
    assert_eq!(verdict(ask(cluster, &session, "Pops/List", local.encode_to_vec()).await), "OK");
    let unknown = Caller("anna", Some("Bearer vxa1-new".into()));
    let answer = ask(cluster, &unknown, "Pops/List", local.encode_to_vec()).await;
    assert_eq!(answer.unwrap_err().code(), Code::Unavailable, "another node may know it");
}
