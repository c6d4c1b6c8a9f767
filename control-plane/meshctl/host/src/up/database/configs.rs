//! The configurations of etcd and Patroni. Nothing here reads the machine.

use std::net::{IpAddr, SocketAddr};

use serde_json::{Value, json};

use super::certificates::{CA, CLIENT_CAS, HOST, HOST_NAME};
use super::{HOME, SOCKET_DIR, USER, config_file};
use crate::config::{Host, Port, Replication, Role};

const HEADER: &str = "# Written by `meshctl up`. Do not edit it.\n";

pub(crate) fn peer_url(host: &Host, address: IpAddr) -> String {
    format!("https://{}", SocketAddr::new(address, host.port(Port::Etcd)))
}

pub(crate) fn programs(version: u16) -> String {
    format!("/usr/lib/postgresql/{version}/bin")
}

pub(crate) fn etcd(host: &Host, replication: &Replication) -> String {
    let [ca, pem] = [CA, HOST].map(|name| config_file(name).display().to_string());
    let members = replication.members.iter();
    let members = members.map(|(id, address)| format!("{id}={}", peer_url(host, *address)));
    let client = format!("https://{}", host.listen(Port::EtcdClient));
    let state = if replication.joins { "existing" } else { "new" };
    let mut variables = vec![
        ("NAME", host.settings.id.clone()),
        ("DATA_DIR", format!("{HOME}/etcd")),
        ("INITIAL_CLUSTER", Vec::from_iter(members).join(",")),
        ("INITIAL_CLUSTER_STATE", state.into()),
        ("INITIAL_ADVERTISE_PEER_URLS", format!("https://{}", host.advertised(Port::Etcd))),
        ("LISTEN_PEER_URLS", format!("https://{}", host.listen(Port::Etcd))),
        ("LISTEN_CLIENT_URLS", client.clone()),
        ("ADVERTISE_CLIENT_URLS", client),
        ("LISTEN_METRICS_URLS", format!("http://{}", host.listen(Port::EtcdAdmin))),
        ("PEER_CERT_ALLOWED_CN", HOST_NAME.into()),
        // In milliseconds, for round trips between continents.
        ("HEARTBEAT_INTERVAL", "250".into()),
        ("ELECTION_TIMEOUT", "2500".into()),
        // A member that returns must not depose the leader.
        ("PRE_VOTE", "true".into()),
        ("ENABLE_V2", "true".into()),
        ("SNAPSHOT_COUNT", "10000".into()),
    ];
    let tls = [("TRUSTED_CA_FILE", &ca), ("CERT_FILE", &pem), ("KEY_FILE", &pem)];
    let tls = tls.map(|(name, file)| (name, file.clone()));
    let tls = [tls.as_slice(), &[("CLIENT_CERT_AUTH", "true".into())]].concat();
    let of_peers = tls.iter().map(|(name, value)| format!("ETCD_PEER_{name}={value}\n"));
    let of_peers = String::from_iter(of_peers);
    variables.extend(tls);
    let lines = variables.iter().map(|(name, value)| format!("ETCD_{name}={value}\n"));
    format!("{HEADER}{}{of_peers}", String::from_iter(lines))
}

/// Admits only the members' addresses. Patroni keeps it in etcd, so that all hosts have the same.
pub(crate) fn client_rules(addresses: impl Iterator<Item = IpAddr>) -> Vec<String> {
    let local = ["all postgres", "replication replicator", "desk desk"];
    let remote = ["replication replicator", "postgres replicator,rewinder", "desk desk"];
    let networks = addresses.map(|ip| format!("{ip}/{}", if ip.is_ipv4() { 32 } else { 128 }));
    let remote = networks
        .flat_map(|network| remote.map(|who| format!("hostssl {who} {network} cert map=remote")));
    local.map(|who| format!("local {who} peer map=own")).into_iter().chain(remote).collect()
}

/// What all members share. It applies only to the first start, and is in etcd afterwards.
fn bootstrap(replication: &Replication) -> Value {
    json!({
        "dcs": {
            // A standby takes over this many seconds after the primary was last seen.
            "ttl": 26,
            "loop_wait": 2,
            // The primary steps down after this long without etcd. An outage of 3 s can cost 10 s: TCP backs off, and
            // then etcd holds an election.
            "retry_timeout": 12,
            "primary_start_timeout": 20,
            // Each commit waits for a standby, and only that one is promoted. Without any, commits wait.
            "synchronous_mode": true,
            "synchronous_mode_strict": true,
            "postgresql": {
                "use_pg_rewind": true,
                "remove_data_directory_on_rewind_failure": true,
                "remove_data_directory_on_diverged_timelines": true,
                "pg_hba": client_rules(replication.members.values().copied()),
                "parameters": {
                    "max_connections": 200,
                    "wal_sender_timeout": "10s",
                    "wal_receiver_timeout": "15s",
                    "wal_retrieve_retry_interval": "1s",
                    "wal_keep_size": "1GB",
                    "max_slot_wal_keep_size": "1GB",
                    // Backups read from standbys.
                    "hot_standby_feedback": "on",
                    // A lost host's transactions must release their locks.
                    "tcp_keepalives_idle": 5,
                    "tcp_keepalives_interval": 2,
                    "tcp_keepalives_count": 4,
                    "tcp_user_timeout": 15_000,
                },
            },
        },
        "initdb": [{ "encoding": "UTF8" }, { "locale": "C.UTF-8" }, "data-checksums"],
    })
}

/// JSON is also YAML.
pub(crate) fn patroni(host: &Host, replication: &Replication) -> String {
    let [ca, pem] = [CA, HOST].map(config_file);
    let login = |user| json!({ "username": user, "sslmode": "verify-full", "sslrootcert": ca, "sslcert": pem, "sslkey": pem });
    let desk = Role::Desk.user();
    let mut config = json!({
        "scope": "desk",
        "name": host.settings.id,
        "log": { "level": "INFO", "format": "%(levelname)s: %(message)s", "deduplicate_heartbeat_logs": true },
        "watchdog": { "mode": "off" },
        "restapi": {
            "listen": host.listen(Port::Patroni),
            "connect_address": host.advertised(Port::Patroni),
            "cafile": ca, "certfile": pem, "keyfile": pem,
            "verify_client": "required",
            "allowlist": ["127.0.0.1", "::1"],
            "allowlist_include_members": true,
        },
        "ctl": { "cacert": ca, "certfile": pem, "keyfile": pem },
        // With `etcd3`, Debian 12's Patroni 3.0.2 renews its lock without comparing the owner. A primary that was cut
        // off then takes it back from its successor, whose commits are lost.
        "etcd": {
            "hosts": [host.listen(Port::EtcdClient)],
            "protocol": "https", "cacert": ca, "cert": pem, "key": pem,
        },
        "postgresql": {
            "listen": host.listen(Port::Postgres),
            "connect_address": host.advertised(Port::Postgres),
            "bin_dir": programs(replication.postgresql),
            "data_dir": format!("{HOME}/postgresql"),
            "pgpass": format!("{HOME}/pgpass"),
            "use_unix_socket": true,
            "use_unix_socket_repl": true,
            "basebackup": [{ "checkpoint": "fast" }],
            "parameters": {
                "unix_socket_directories": SOCKET_DIR,
                "ssl": "on", "ssl_ca_file": config_file(CLIENT_CAS), "ssl_cert_file": pem, "ssl_key_file": pem,
            },
            "authentication": {
                "superuser": { "username": "postgres" },
                "replication": login("replicator"),
                "rewind": login("rewinder"),
            },
            "pg_ident": [
                format!("own {USER} postgres"),
                format!("own {USER} replicator"),
                format!("own {desk} desk"),
                "own root desk",
                format!("remote {HOST_NAME} replicator"),
                format!("remote {HOST_NAME} rewinder"),
                "remote desk desk",
            ],
        },
    });
    // Without it, Patroni never creates an empty cluster.
    if let Some(config) = config.as_object_mut().filter(|_| replication.is_preparing) {
        config.insert("bootstrap".into(), bootstrap(replication));
    }
    format!("{HEADER}{config:#}\n")
}
