//! Performs one TLS handshake, and explains why it failed.

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use pop_core::pop::TlsSummary;
use proto::profile::tls::NO_CERTIFICATE;
use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName,
    Error, OtherError, PeerIncompatible, ProtocolVersion, ServerConfig, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::names::Subject;
use super::{Certificates, Policy};

const SERVER_ONLY: &str = "it asks for a client certificate, and ours is not valid for client \
    authentication, like those of most public CAs";
const SERVER_ONLY_FIX: &str = "set tls.certificate=none, or, if it requires a certificate, add one \
    for clients from a CA that it trusts as [[sip.certificate]], and name it in tls.certificate";

#[derive(Clone)]
pub(crate) enum Handshake {
    Client(Arc<Policy>),
    /// A certificate is asked for only where a trunk needs it, because some peers stumble over the question.
    Server {
        certificates: Arc<Certificates>,
        requests_client_cert: bool,
    },
}

/// What we sent to a server that asked for a client certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Presented {
    Nothing,
    ServerOnly,
    ForClients,
}

/// The record of what one connection has presented. It outlives a failed handshake, to explain it.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClientAuth(Arc<OnceLock<Presented>>);

impl ClientAuth {
    fn presented(&self) -> Option<Presented> {
        self.0.get().copied()
    }
}

#[derive(Debug)]
pub enum Progress {
    /// There is no TCP connection yet.
    Connecting,
    /// There is one, and the handshake is under way.
    Begun,
    /// The handshake is complete.
    Done(Session),
    /// What is wrong, and the fix. With TLS 1.3 a peer refuses our certificate only after `Done`.
    Failed(String),
}

/// What a handshake showed of the peer.
#[derive(Debug)]
pub struct Session {
    pub(super) chain: Vec<CertificateDer<'static>>,
    /// It was asked for a certificate.
    pub(super) client_cert_requested: bool,
    pub(super) server_name: Option<String>,
    pub(super) is_tls13: bool,
    presented: Option<Presented>,
}

impl Progress {
    /// Returns what to report for the test of a trunk, should it end now.
    pub(crate) fn describe(&self) -> Option<Result<TlsSummary, String>> {
        Some(match self {
            Self::Connecting => return None,
            Self::Begun => Err(explain(&io::ErrorKind::TimedOut.into(), &ClientAuth::default())),
            Self::Failed(why) => Err(why.clone()),
            Self::Done(session) => {
                let subject = Subject::read(session.chain.first()?)?;
                let version = if session.is_tls13 { "1.3" } else { "1.2" };
                let names = subject.list_names();
                let state = subject.describe_validity();
                let text = format!(
                    "TLS {version}; the certificate for {names}, signed by {}, {state}",
                    subject.issuer
                );
                let warning = (session.presented == Some(Presented::ServerOnly)).then(|| {
                    format!("{SERVER_ONLY}; should it begin to refuse that, {SERVER_ONLY_FIX}")
                });
                Ok(TlsSummary { text, warning })
            }
        })
    }
}

impl Handshake {
    /// Tells whether a connection that was made by this one is as good as one made by the other.
    pub(crate) fn satisfies(&self, other: &Self) -> bool {
        matches!((self, other), (Self::Client(ours), Self::Client(theirs)) if ours == theirs)
    }

    /// Shakes hands. The caller bounds the time.
    pub(crate) async fn perform(
        self,
        socket: TcpStream,
        auth: &ClientAuth,
    ) -> io::Result<(TlsStream<TcpStream>, Session)> {
        let (stream, client_cert_requested, server_name) = match self {
            Self::Client(policy) => {
                let peer = socket.peer_addr()?.ip();
                let name =
                    policy.names.first().and_then(|name| ServerName::try_from(name.clone()).ok());
                let connector =
                    TlsConnector::from(client(policy, peer, auth).map_err(io::Error::other)?);
                let stream = connector.connect(name.unwrap_or(peer.into()), socket).await?;
                (TlsStream::Client(stream), true, None)
            }
            Self::Server { certificates, requests_client_cert } => {
                let acceptor = TlsAcceptor::from(
                    server(certificates, requests_client_cert).map_err(io::Error::other)?,
                );
                let stream = acceptor.accept(socket).await?;
                let name = stream.get_ref().1.server_name().map(str::to_owned);
                (TlsStream::Server(stream), requests_client_cert, name)
            }
        };
        let (_, state) = stream.get_ref();
        let chain = state.peer_certificates().unwrap_or_default().to_vec();
        let is_tls13 = state.protocol_version() == Some(ProtocolVersion::TLSv1_3);
        let presented = auth.presented();
        Ok((stream, Session { chain, client_cert_requested, server_name, is_tls13, presented }))
    }
}

fn client(
    policy: Arc<Policy>,
    peer: IpAddr,
    auth: &ClientAuth,
) -> Result<Arc<ClientConfig>, Error> {
    let own = match policy.options.certificate.as_str() {
        NO_CERTIFICATE => None,
        name => {
            Some(policy.certificates.find((!name.is_empty()).then_some(name)).ok_or_else(|| {
                let fix = "add it as [[sip.certificate]], or change tls.certificate";
                Error::General(format!("this POP has no certificate for {name}; {fix}"))
            })?)
        }
    };
    let versions = if policy.options.only_tls13 { vec![&TLS13] } else { vec![&TLS13, &TLS12] };
    let provider = policy.certificates.provider.clone();
    let algorithms = provider.signature_verification_algorithms;
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(TrunkVerifier { policy, peer, algorithms }))
        .with_client_cert_resolver(Arc::new(ClientCertificate { own, auth: auth.clone() }));
    config.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(config))
}

fn server(
    certificates: Arc<Certificates>,
    requests_client_cert: bool,
) -> Result<Arc<ServerConfig>, Error> {
    let algorithms = certificates.provider.signature_verification_algorithms;
    let mut config = ServerConfig::builder_with_provider(certificates.provider.clone())
        .with_protocol_versions(&[&TLS13, &TLS12])?
        .with_client_cert_verifier(Arc::new(KeyVerifier { requests_client_cert, algorithms }))
        .with_cert_resolver(certificates);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// What went wrong with the peer, and the fix.
pub(crate) fn explain(error: &io::Error, auth: &ClientAuth) -> String {
    use AlertDescription as Alert;
    const PORT: &str = "see that both sides use the port for TLS, usually 5061";
    const CIPHERS: &str =
        "it needs TLS 1.3, or without tls.only_tls13 TLS 1.2 with ECDHE and AES-GCM or ChaCha20";
    let error_of_tls = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    // Peers differ in the alert for this, and some only close the connection.
    let may_be_refusal = match error_of_tls {
        None => error.kind() != io::ErrorKind::TimedOut,
        Some(Error::AlertReceived(alert)) => !matches!(
            alert,
            Alert::UnknownCA | Alert::CertificateExpired | Alert::CertificateRevoked
        ),
        Some(_) => false,
    };
    match auth.presented().filter(|_| may_be_refusal) {
        Some(Presented::ServerOnly) => return format!("{SERVER_ONLY}; {SERVER_ONLY_FIX}"),
        Some(Presented::Nothing) => {
            let fix = "name one that it trusts there, valid for client authentication";
            return format!("it requires a client certificate, but tls.certificate is none; {fix}");
        }
        Some(Presented::ForClients) | None => {}
    }
    match error_of_tls {
        None if error.kind() == io::ErrorKind::TimedOut => {
            format!("it does not complete the handshake; {PORT}")
        }
        None => format!(
            "it closed the connection during the handshake; {PORT}, and that it admits this POP"
        ),
        Some(Error::General(why)) => why.clone(),
        Some(Error::InvalidCertificate(CertificateError::Other(why))) => why.to_string(),
        Some(Error::InvalidMessage(_)) => format!("what it sends is not TLS; {PORT}"),
        Some(Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon)) => {
            let key =
                "if it has only ECDHE_RSA ciphers, as Teams does, our certificate needs an RSA key";
            format!("it has no cipher in common with us; {CIPHERS}; {key}")
        }
        Some(
            Error::PeerIncompatible(_)
            | Error::AlertReceived(Alert::ProtocolVersion | Alert::InsufficientSecurity),
        ) => {
            format!("it has no TLS version or cipher in common with us; {CIPHERS}")
        }
        Some(Error::AlertReceived(Alert::HandshakeFailure)) => {
            format!("it refuses the handshake; {CIPHERS}, and must accept our certificate")
        }
        Some(Error::AlertReceived(Alert::UnrecognisedName)) => {
            "it does not recognize our server name (SNI); correct tls.server_name".into()
        }
        Some(Error::AlertReceived(
            alert @ (Alert::BadCertificate
            | Alert::UnknownCA
            | Alert::CertificateExpired
            | Alert::CertificateRequired
            | Alert::CertificateRevoked
            | Alert::CertificateUnknown
            | Alert::UnsupportedCertificate
            | Alert::AccessDenied),
        )) => {
            let fix = "give [[sip.certificate]] one that it trusts, with its whole chain";
            let fix = match auth.presented() {
                Some(_) => &format!("{fix}, or set tls.certificate=none if it requires none"),
                None => fix,
            };
            format!("it refuses our certificate ({alert:?}); {fix}")
        }
        Some(other) => format!("{other}; its own log may have details"),
    }
}

/// Answers a server's request for a certificate, and records the answer.
#[derive(Debug)]
struct ClientCertificate {
    own: Option<Arc<CertifiedKey>>,
    auth: ClientAuth,
}

impl ResolvesClientCert for ClientCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let leaf = self.own.as_ref().and_then(|own| own.cert.first());
        self.auth.0.get_or_init(|| match leaf.map(|leaf| Subject::read(leaf)) {
            None => Presented::Nothing,
            Some(Some(subject)) if subject.is_server_only => Presented::ServerOnly,
            Some(_) => Presented::ForClients,
        });
        self.own.clone()
    }

    fn has_certs(&self) -> bool {
        self.own.is_some()
    }
}

/// Verifies a server against its trunk.
#[derive(Debug)]
struct TrunkVerifier {
    policy: Arc<Policy>,
    peer: IpAddr,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for TrunkVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.policy.verify_server(leaf, rest, self.peer) {
            Ok(()) => Ok(ServerCertVerified::assertion()),
            Err(why) => {
                Err(CertificateError::Other(OtherError(Arc::new(io::Error::other(why)))).into())
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Verifies only that a client has the key of its certificate. `SipTls::review` decides what the
/// certificate authorises.
#[derive(Debug)]
struct KeyVerifier {
    requests_client_cert: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientCertVerifier for KeyVerifier {
    fn offer_client_auth(&self) -> bool {
        self.requests_client_cert
    }

    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
