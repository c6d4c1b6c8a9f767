//! Scenarios against a desk in this process. Each of `on_both!` runs on SQLite and on PostgreSQL.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

/// An attribute before a name applies to its test on SQLite.
macro_rules! on_both {
    ($($(#[$attribute:meta])* $name:ident),* $(,)?) => {
        on_both!(@ sqlite false $($(#[$attribute])* $name)*);
        on_both!(@ postgres true $(#[ignore = "needs PostgreSQL"] $name)*);
    };
    (@ $engine:ident $is_postgres:literal $($(#[$attribute:meta])* $name:ident)*) => {
        mod $engine {
            $(#[tokio::test]
            $(#[$attribute])*
            async fn $name() {
                Box::pin(super::$name(super::Site::start($is_postgres).await)).await;
            })*
        }
    };
}

mod access;
mod address_changes;
mod article_html;
mod article_imports;
mod audit;
mod backup;
mod bot;
mod bot_calls;
mod bot_customer;
mod bot_dialogues;
mod bot_flows;
mod bot_languages;
mod bot_model;
mod call_reports;
mod callbacks;
mod campaigns;
mod cases;
mod channels;
mod checks;
mod confined_supervisors;
mod confinement;
mod connectors;
mod contacts;
mod conversations;
mod corrections;
mod dialling;
mod dispositions;
mod do_not_call;
mod encoder;
mod engines;
mod erasures;
mod events;
mod everyday_tools;
mod flows;
mod foreign_ids;
mod forms;
mod guards;
mod help;
mod history;
mod identity;
mod identity_upgrade;
mod import_costs;
mod import_exports;
mod import_matching;
mod imports;
mod inbox;
mod jobs;
mod keys;
mod languages;
mod lifecycle;
mod live;
mod login_links;
mod logins;
mod mail;
mod mail_senders;
mod markets;
mod mesh_tokens;
mod message_kinds;
mod mutations;
mod names;
mod oauth;
mod older_instance;
mod outbox;
mod personal_data;
mod pop_signatures;
mod privacy;
mod prompts;
mod providers;
mod proxies;
mod publishing;
mod quotas;
mod ratings;
mod reconnections;
mod redaction;
mod refusals;
mod replays;
mod replies;
mod reports;
mod restores;
mod router;
mod routes;
mod rules;
mod saved_reports;
mod search;
mod sentiment;
mod site;
mod south_east_asia;
mod speech;
mod statements;
mod status;
mod templates;
mod test_calls;
mod text_reports;
mod tickets;
mod user_imports;
mod vendors;
mod voicemail;
mod widget;
mod workforce;

#[test]
fn the_openapi_document_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/desk-openapi.json");
    let document = desk_platform::http::Api::new(&crate::app()).document();
    if std::env::var_os("REWRITE").is_some() {
        std::fs::write(path, &document).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == document, "run this test with REWRITE=1");
}
