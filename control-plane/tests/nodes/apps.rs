//! Apps, their nodes, and how far the service of a tenant reaches.

use mesh_storage::seal::PrivateKey;
use proto::control::pops_client::PopsClient;
use proto::control::{HeartbeatRequest, Pop, RegisterPopRequest, WriteOptions};

use crate::cluster::{Cluster, eventually};
use crate::routing::{json, meshctl};

/// Runs each line. One with `=>` must be refused with the words that follow.
pub(crate) fn play(cluster: &Cluster, who: &str, script: &str) {
    for line in script.lines().map(str::trim) {
        let (line, words) = line.split_once(" => ").unwrap_or((line, ""));
        let (code, _, stderr) = meshctl(cluster, who, line);
        assert!(
            code == i32::from(!words.is_empty()) && stderr.contains(words),
            "{line}: {code} {stderr}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_keep_to_their_own_numbers_trunks_and_apps() {
    let cluster = Cluster::start().await;
    a_service_rejects_only_its_own_numbers(&cluster);
    apps_are_checked_and_stay_while_they_are_used(&cluster);
    a_service_leads_numbers_only_to_what_it_was_given(&cluster);
    secrets_are_replaced_in_two_steps_and_tokens_have_roles(&cluster);
    a_pop_speaks_for_its_own_child_only(&cluster).await;
    cluster.stop().await;
}

fn a_service_rejects_only_its_own_numbers(cluster: &Cluster) {
    let script = "roles bind service/portal tenant-service --tenant acme
        roles bind service/portal viewer
        compliance requirements put GB --bundle
        numbers import-block +442079460000 --count 4 --pool gb
        numbers allocate +442079460000 --tenant acme
        numbers allocate +442079460001 --tenant rival";
    play(cluster, "anna", script);
    let script = "numbers reject +442079460001 => another tenant
        numbers reject +442079460000 --request-id twice
        numbers reject +442079460000 --request-id twice";
    play(cluster, "portal", script);
    play(cluster, "anna", "numbers reject +442079460001");
}

fn apps_are_checked_and_stay_while_they_are_used(cluster: &Cluster) {
    let key = PrivateKey::generate().unwrap();
    std::fs::write(cluster.path().join("eu.pub"), key.public().to_pem()).unwrap();
    std::fs::write(cluster.path().join("m.toml"), "languages = ['en']\nsteps.start.say.en = 'Hi'")
        .unwrap();
    let script = "apps put support --url app.example => https://
        apps put support --url http://app.example --reach 10.0.0.0/33 => reach has
        apps put support --url http://app.example --domain eu => no domain eu
        domains put eu --place /srv/recordings --public-key eu.pub
        apps put support --url http://app.example --domain eu --tenant acme --sensitive
        apps put support --url http://[::1]:8080/voice
        apps put support --tenant rival => tenant cannot be changed
        domains delete eu => app support records
        routes put r --prefix 4930 --to app/desk => no app desk
        menus put desk m.toml --tenant rival
        routes put r --prefix 4930 --to app/desk,app/support:10
        menus delete desk => lead to app desk";
    play(cluster, "anna", script);
    assert_eq!(json(cluster, "anna", "apps list")[1]["sensitive"], true);
    assert_eq!(json(cluster, "anna", "menus get desk")["steps"]["start"]["say"]["en"], "Hi");
}

fn a_service_leads_numbers_only_to_what_it_was_given(cluster: &Cluster) {
    let script = "trunks put app --pop fra1 --host 192.0.2.1
        trunks put telco --pop fra1 --host 192.0.2.2
        tenants put acme --trunks app
        tenants put acme --destinations +49";
    play(cluster, "anna", script);
    let script = "numbers allocate +442079460002 --tenant acme --to telco => not given telco
        numbers allocate --country GB --count 2 --tenant acme --to telco => not given telco
        numbers allocate +442079460002 --tenant acme --to app/support,app:10
        numbers update +442079460002 --tenant acme --to app,app/desk => not given app/desk
        tenants put acme --trunks telco => may not write
        apps put support --reach 10.0.0.0/8 => may not write
        apps secret support => may not reveal";
    play(cluster, "portal", script);
    play(cluster, "anna", "numbers update +442079460002 --tenant acme --to telco");
}

fn secrets_are_replaced_in_two_steps_and_tokens_have_roles(cluster: &Cluster) {
    let secret = |flag| json(cluster, "anna", &format!("apps secret support{flag}"));
    let [old, next, meanwhile, _, new] = ["", " --next", "", " --switch", ""].map(secret);
    assert!(old == meanwhile && next == new && old != new);
    json(cluster, "anna", "apps token create support --role tenant-service");
    let token = &json(cluster, "anna", "apps token list support")[0];
    assert_eq!(token["may_write"], true);
    json(cluster, "anna", &format!("apps token revoke {}", token["id"].as_str().unwrap()));
    assert!(json(cluster, "anna", "apps token list support")[0].is_null());
}

async fn a_pop_speaks_for_its_own_child_only(cluster: &Cluster) {
    let client = PopsClient::new(cluster.channel(cluster.alive().next().unwrap(), "fra1"));
    for (name, runs_apps, is_taken) in
        [("sin1--apps", true, false), ("fra1--apps", false, false), ("fra1--apps", true, true)]
    {
        let region = "eu".into();
        let overlay_address = "127.0.0.1:4433".into();
        let pop =
            Some(Pop { pop_id: name.into(), region, overlay_address, runs_apps, ..<_>::default() });
        let options = Some(WriteOptions { request_id: name.into(), validate_only: false });
        let request = RegisterPopRequest { options, pop };
        let taken = eventually("a verdict", async || {
            match client.clone().register(request.clone()).await {
                Ok(_) => Some(true),
                Err(status) => (status.code() == tonic::Code::PermissionDenied).then_some(false),
            }
        });
        assert_eq!(taken.await, is_taken, "{name}");
        let beat = HeartbeatRequest { pop_id: name.into(), epoch: 1, ..<_>::default() };
        let mut answers =
            client.clone().heartbeat(tokio_stream::iter([beat])).await.unwrap().into_inner();
        assert_eq!(answers.message().await.is_ok(), name == "fra1--apps");
    }
    assert!(json(cluster, "anna", "pops")[0].is_null());
    assert_eq!(json(cluster, "anna", "apps nodes")[0]["id"], "fra1--apps");
}
