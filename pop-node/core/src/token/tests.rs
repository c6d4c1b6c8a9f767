//! Tokens of each kind, and the key with which all tests of this crate sign.

use jsonwebtoken::{EncodingKey, Header};

use super::*;

/// Made by OpenSSL: PKCS #8 in hexadecimal, and the public key.
const PRIVATE_KEY: &str = "\
    308187020100301306072a8648ce3d020106082a8648ce3d030107046d306b02010104207a9655e4e3ef\
    bdd4f7baacf81b4849a0739e5425566776f0754168116ec5d815a144034200049433373020d3ef02826b\
    2beb9beadea9df12b0b371696fc00802c1bed36ca233d42aa28dc26b77f6aefd856320efddcb78e2e1c9\
    4d9654c3b1028296a29c99c1";
pub(crate) const PUBLIC_KEY: &str = "\
    MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAElDM3MCDT7wKCayvrm+reqd8SsLNxaW/ACALBvtNsojPUKqKN\
    wmt39q79hWMg793LeOLhyU2WVMOxAoKWopyZwQ==";
/// Signed with that key by PyJWT, with `kid` and `iat`.
const FROM_PYJWT: &str = "\
    eyJhbGciOiJFUzI1NiIsImtpZCI6IjEiLCJ0eXAiOiJKV1QifQ.eyJhdWQiOiJ3ZWIiLCJzdWIiOiJ1MTciL\
    CJleHAiOjE4MDAwMDM2MDAsImlhdCI6MTgwMDAwMDAwMCwicm9sZSI6ImFnZW50Iiwic2tpbGxzIjp7Imxhb\
    mcuZGUiOjV9fQ._3fEI2EQZf3NHwHiltRZMaOeNDw8MPbTUq3N8jeC4fP8f7yMHEj6r6f1gDP-gI2ry7GTD1\
    cXMRaoF2PcRGsQAw";
/// `{"alg":"none"}`
const UNSIGNED_HEADER: &str = "eyJhbGciOiJub25lIn0";
pub(crate) const NOW_S: u64 = 1_800_000_000;

pub(crate) fn claims(user: &str) -> Claims {
    Claims { aud: "web".into(), sub: user.into(), exp: NOW_S + 3_600, ..Claims::default() }
}

pub(crate) fn sign(claims: &Claims) -> String {
    let byte = |at| u8::from_str_radix(&PRIVATE_KEY[at..at + 2], 16).unwrap();
    let der: Vec<u8> = (0..PRIVATE_KEY.len()).step_by(2).map(byte).collect();
    let key = EncodingKey::from_ec_der(&der);
    jsonwebtoken::encode(&Header::new(Algorithm::ES256), claims, &key).unwrap()
}

/// Returns these claims with the signature of others.
pub(crate) fn forge(claims: &Claims) -> String {
    let token = sign(claims);
    format!("{}.{}", token.rsplit_once('.').unwrap().0, FROM_PYJWT.rsplit_once('.').unwrap().1)
}

pub(crate) fn unsigned(claims: &Claims) -> String {
    format!("{UNSIGNED_HEADER}.{}.", sign(claims).split('.').nth(1).unwrap())
}

fn check(token: &str) -> Result<Claims, TokenError> {
    let mut web = phone::browser_trunk("web", proto::token_key::encode(&[4; 65]), Vec::new());
    web.profile.as_mut().unwrap().phone.as_mut().unwrap().token_keys.push(PUBLIC_KEY.into());
    verify(token, |name| (name == "web").then_some(&web), NOW_S)
}

#[test]
fn a_token_of_another_library_is_verified_by_the_second_key() {
    let skills = BTreeMap::from([("lang.de".to_owned(), 5)]);
    assert_eq!(
        check(FROM_PYJWT),
        Ok(Claims { iat: NOW_S, role: Some(Role::Agent), skills, ..claims("u17") })
    );
}

#[test]
fn each_fault_has_its_error() {
    let good = claims("u17");
    let changed = |change: fn(&mut Claims)| {
        let mut claims = good.clone();
        change(&mut claims);
        sign(&claims)
    };
    let by_public_key = EncodingKey::from_secret(PUBLIC_KEY.as_bytes()).unwrap();
    let hmac = jsonwebtoken::encode(&Header::default(), &good, &by_public_key).unwrap();
    let of_app = Claims { app: Some("line".into()), ..good.clone() };
    let rows = [
        (changed(|it| it.exp = NOW_S + 1), None),
        (changed(|it| it.exp = NOW_S + 86_460), None),
        (changed(|it| it.nbf = NOW_S + 60), None),
        ("a.b.c".to_owned(), Some(TokenError::Malformed)),
        (changed(|it| it.dial = vec!["+49".into(); 600]), Some(TokenError::Malformed)),
        (changed(|it| it.app = Some("line".into())), None),
        (sign(&Claims { role: Some(Role::Agent), ..of_app.clone() }), Some(TokenError::Malformed)),
        (sign(&Claims { dial: vec!["+".into()], ..of_app }), Some(TokenError::Malformed)),
        (unsigned(&good), Some(TokenError::Unsigned)),
        (hmac, Some(TokenError::Unsigned)),
        (forge(&good), Some(TokenError::Foreign)),
        (forge(&Claims { exp: 1, ..good.clone() }), Some(TokenError::Foreign)),
        (changed(|it| it.aud = "other".into()), Some(TokenError::Foreign)),
        (changed(|it| it.exp = NOW_S), Some(TokenError::Expired)),
        (changed(|it| it.exp = NOW_S + 86_461), Some(TokenError::Lifetime)),
        (changed(|it| it.nbf = NOW_S + 61), Some(TokenError::Lifetime)),
        (changed(|it| it.sub = "a@b".into()), Some(TokenError::Subject)),
        (changed(|it| it.sub.clear()), Some(TokenError::Subject)),
    ];
    for (row, (token, error)) in rows.into_iter().enumerate() {
        assert_eq!(check(&token).err(), error, "row {row}");
    }
}

#[test]
fn only_a_prefix_in_the_dial_claim_allows_a_number() {
    let berlin = E164::parse("+4930901820").unwrap();
    for (prefix, is_allowed) in
        [("+4930", true), ("49", true), ("+", true), ("+43", false), ("", false)]
    {
        let claims = Claims { dial: vec![prefix.into()], ..Claims::default() };
        assert_eq!(claims.may_dial(&berlin), is_allowed, "{prefix:?}");
    }
    assert!(!Claims::default().may_dial(&berlin));
}

proptest::proptest! {
    #[test]
    fn a_changed_token_is_refused_without_a_panic(at in 0..FROM_PYJWT.len(), text in ".{1,4}") {
        let mut token = FROM_PYJWT.to_owned();
        token.insert_str(at, &text);
        assert!(check(&token).is_err());
    }
}

#[test]
fn any_iat_is_accepted_and_a_missing_one_counts_as_a_day_before_the_expiry() {
    let day_before = NOW_S - LIFETIME_MAX_S - CLOCK_SKEW_S;
    for (iat, issued_s) in [
        ("7", 7),
        ("7.5", 7),
        ("null", day_before),
        ("\"7\"", day_before),
        ("-1", day_before),
        ("1800000000000", day_before),
    ] {
        let text = format!(r#"{{"aud":"web","sub":"u17","exp":{NOW_S},"iat":{iat}}}"#);
        assert_eq!(serde_json::from_str::<Claims>(&text).unwrap().issued_s(), issued_s, "{iat}");
    }
}
