//! Certificates against the options of trunks. Handshakes with OpenSSL are in the end-to-end tests.

use proto::control::Trunk;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    SanType,
};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::config::CertificateFiles;

const PEER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

fn params(common_name: &str, names: &str) -> CertificateParams {
    let (uris, hosts): (Vec<_>, Vec<_>) =
        names.split_whitespace().map(str::to_owned).partition(|name| name.contains(':'));
    let mut params = CertificateParams::new(hosts).unwrap();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
        .subject_alt_names
        .extend(uris.into_iter().map(|uri| SanType::URI(uri.try_into().unwrap())));
    params
}

fn authority(name: &str) -> (rcgen::Certificate, Issuer<'static, KeyPair>) {
    let mut params = params(name, "");
    let key = KeyPair::generate().unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    (params.self_signed(&key).unwrap(), Issuer::new(params, key))
}

fn policy(roots: &str, settings: &str) -> Policy {
    let mut trunk = Trunk { host: "sip.a.example".into(), ..Trunk::default() };
    settings.split_whitespace().for_each(|one| proto::profile::set(&mut trunk, one).unwrap());
    trunk.profile.get_or_insert_default().tls.get_or_insert_default().roots = roots.into();
    Policy::new(&trunk, Certificates::load(&[]).unwrap())
}

#[test]
fn rfc5922_a_certificate_must_name_the_domain_of_its_trunk() {
    let (root, issuer) = authority("root");
    let key = KeyPair::generate().unwrap();
    for (names, settings, verdict) in [
        ("SIP.A.example", "", "good"),
        ("sip:sip.a.example", "", "good"),
        // Only here does the common name count.
        ("", "", "good"),
        ("b.example", "", "is for b.example, not for sip.a.example"),
        ("b.example", "tls.names=b.example", "good"),
        ("sip.a.example", "tls.server_name=b.example", "not for b.example"),
        ("a.example", "", "not for"),
        ("sip:b.example sip.a.example", "", "is for b.example,"),
        ("sip:anna@sip.a.example https://sip.a.example", "", "is for no name"),
        ("*.a.example", "", "tls.wildcards=true"),
        ("*.a.example", "tls.wildcards=true", "good"),
        ("*.a.example", "tls.wildcards=true tls.server_name=x.sip.a.example", "not for"),
        ("192.0.2.1", "", "not for"),
        ("192.0.2.1", "tls.names=192.0.2.1", "good"),
    ] {
        let leaf = params("sip.a.example", names).signed_by(&key, &issuer).unwrap();
        let policy = policy(&root.pem(), settings);
        let response = policy.verify_server(leaf.der(), &[], PEER);
        assert_eq!(policy.verify_client(std::slice::from_ref(leaf.der()), PEER), response);
        let response = response.err().unwrap_or("good".into());
        assert!(response.contains(verdict), "{names} with {settings}: {response}");
    }
}

#[test]
fn a_certificate_must_be_valid_and_lead_to_the_roots() {
    let ((root, issuer), (other, _)) = (authority("root"), authority("sip.a.example"));
    let issue = |change: fn(&mut CertificateParams)| {
        let mut params = params("peer", "sip.a.example");
        change(&mut params);
        params.signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap()
    };
    let good = issue(|_| {});
    let old = issue(|params| params.not_after = rcgen::date_time_ymd(2020, 1, 1));
    let client =
        issue(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]);
    for (leaf, roots, verdict) in [
        (&good, other.pem(), "signed by CN=root, does not chain to a CA of tls.roots"),
        (&good, other.pem() + &root.pem(), "good"),
        (&good, "-----BEGIN CERTIFICATE-----".into(), "tls.roots has no readable CA certificate"),
        (&other, other.pem(), "good"),
        (&other, root.pem(), "is refused"),
        (&old, root.pem(), "expired"),
        (&old, old.pem(), "expired"),
        (&client, root.pem(), "is refused"),
    ] {
        let response =
            policy(&roots, "").verify_server(leaf.der(), &[], PEER).err().unwrap_or("good".into());
        assert!(response.contains(verdict), "{verdict}: {response}");
    }
    let chain = [client.der().clone()];
    assert_eq!(policy(&root.pem(), "").verify_client(&chain, PEER), Ok(()));
    assert!(policy(&other.pem(), "").verify_client(&chain, PEER).is_err());
}

#[test]
fn our_own_files_are_explained() {
    let dir = tempfile::tempdir().unwrap();
    let key = KeyPair::generate().unwrap();
    let mut params = params("pop", "pop.example");
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let other = KeyPair::generate().unwrap().serialize_pem();
    for (name, text) in [
        ("cert", params.self_signed(&key).unwrap().pem()),
        ("key", key.serialize_pem()),
        ("other", other),
    ] {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    for (cert, key, words) in [
        ("none", "key", "cannot be read"),
        ("key", "key", "has no certificate"),
        ("cert", "cert", "has no private key"),
        ("cert", "other", "does not match cert"),
        ("cert", "key", "expired"),
    ] {
        let files = CertificateFiles { cert: dir.path().join(cert), key: dir.path().join(key) };
        let response = Certificates::load(&[files])
            .map_or_else(|e| e.to_string(), |c| c.describe_expiring().concat());
        assert!(response.contains(words), "{response}");
    }
}

/// Returns our certificates, with an ECDSA key, and the PEM of the only one.
fn own_certificates(purposes: &[ExtendedKeyUsagePurpose]) -> (Arc<Certificates>, String) {
    let dir = tempfile::tempdir().unwrap();
    let files = CertificateFiles { cert: dir.path().join("cert"), key: dir.path().join("key") };
    let key = KeyPair::generate().unwrap();
    let mut params = params("pop", "sip.a.example");
    params.extended_key_usages = purposes.to_vec();
    let pem = params.self_signed(&key).unwrap().pem();
    std::fs::write(&files.cert, &pem).unwrap();
    std::fs::write(&files.key, key.serialize_pem()).unwrap();
    (Certificates::load(&[files]).unwrap(), pem)
}

async fn connected_sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (client, listener.accept().await.unwrap().0)
}

#[tokio::test]
async fn a_certificate_for_servers_only_is_a_warning_where_it_is_asked_for_and_presented() {
    use ExtendedKeyUsagePurpose::{ClientAuth as Client, ServerAuth as Server};
    for row @ (purposes, setting, requests_client_cert, presented, warns) in [
        (&[Server][..], "tls.certificate=", true, 1, true),
        (&[Server], "tls.certificate=", false, 0, false),
        (&[Server], "tls.certificate=none", true, 0, false),
        (&[Server, Client], "tls.certificate=", true, 1, false),
        (&[], "tls.certificate=", true, 1, false),
    ] {
        let (certificates, pem) = own_certificates(purposes);
        let mut policy = policy(&pem, setting);
        policy.certificates = certificates.clone();
        let (client, server) = connected_sockets().await;
        let [ours, theirs] = [ClientAuth::default(), ClientAuth::default()];
        let ((_client, session), (_server, seen)) = tokio::try_join!(
            Handshake::Client(Arc::new(policy)).perform(client, &ours),
            Handshake::Server { certificates, requests_client_cert }.perform(server, &theirs),
        )
        .unwrap();
        let warning = Progress::Done(session).describe().unwrap().unwrap().warning;
        let advises = warning.is_some_and(|text| text.contains("tls.certificate=none"));
        assert_eq!((seen.chain.len(), advises), (presented, warns), "{row:?}");
    }
}

#[tokio::test]
async fn a_peer_with_only_rsa_ciphers_is_explained_by_our_key() {
    use rustls::crypto::aws_lc_rs::cipher_suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384;
    let (certificates, _) = own_certificates(&[]);
    let mut provider = (*certificates.provider).clone();
    provider.cipher_suites = vec![TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384];
    let config = rustls::ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[&rustls::version::TLS12])
        .unwrap()
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    let (client, server) = connected_sockets().await;
    let auth = ClientAuth::default();
    let (_, accepted) = tokio::join!(
        tokio_rustls::TlsConnector::from(Arc::new(config)).connect(PEER.into(), client),
        Handshake::Server { certificates, requests_client_cert: false }.perform(server, &auth),
    );
    let why = explain(&accepted.unwrap_err(), &auth);
    assert!(why.contains("needs an RSA key"), "{why}");
}
