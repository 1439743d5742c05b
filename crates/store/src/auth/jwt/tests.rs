#![allow(clippy::unwrap_used)]
use std::io::Write;

use super::*;

const SECRET: &[u8] = b"a secret that members share, long";

fn key_file(content: &[u8]) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(content).unwrap();
    file
}

fn shared(secret: &[u8]) -> Jwt {
    let file = key_file(secret);
    Jwt::new(&format!("sign-method=HS256,priv-key={}", file.path().display())).unwrap()
}

fn alice() -> Subject {
    Subject { user: "alice".into(), revision: 7 }
}

fn now() -> u64 {
    time_of_day_ms() / 1000
}

/// A token that was signed with this key.
fn signed(key: &TokenKey, header: Value, claims: Value) -> String {
    let [header, claims] = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
    let signature = key.sign(format!("{header}.{claims}").as_bytes()).unwrap().unwrap();
    format!("{header}.{claims}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
}

/// True if a token with these claims, besides those of alice, is accepted.
fn accepts(claims: Value) -> bool {
    let jwt = shared(SECRET);
    let mut all = json!({ "username": "alice", "revision": 7 });
    all.as_object_mut().unwrap().append(&mut claims.as_object().unwrap().clone());
    let found = jwt.check(&signed(&jwt.key, json!({ "alg": "HS256" }), all));
    assert!(found.as_ref().is_ok_and(|subject| *subject == alice()) || found == Err(OperationError::InvalidAuthToken));
    found.is_ok()
}

#[test]
fn a_signed_token_comes_back_as_its_user() {
    let jwt = shared(SECRET);
    assert_eq!(jwt.check(&jwt.sign(&alice()).unwrap()), Ok(alice()));
    let other = shared(b"another secret, just as long as it");
    assert_eq!(other.check(&jwt.sign(&alice()).unwrap()), Err(OperationError::InvalidAuthToken));
}

/// Made by etcd 3.5.1 with the key `ec521.key`.
#[test]
fn tokens_of_etcd_are_verified() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/auth/jwt/testdata");
    let jwt = Jwt::new(&format!("sign-method=ES512,priv-key={folder}/ec521.key")).unwrap();
    let token = std::fs::read_to_string(format!("{folder}/etcd.token")).unwrap();
    let end = 1_797_959_524.0;
    assert_eq!(jwt.read(token.trim(), end - 1.0), Ok(Subject { user: "root".into(), revision: 3 }));
    assert_eq!(jwt.read(token.trim(), end), Err("the token has expired"));
}

/// These keys exist only for this test and protect nothing.
#[test]
fn each_kind_of_key_signs_and_checks() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/auth/jwt/testdata");
    let with = |method: &str, keys: &str| {
        let keys = keys.replace('=', &format!("={folder}/"));
        Jwt::new(&format!("sign-method={method},{keys},ttl=10m")).unwrap()
    };
    let kinds =
        [("RS256", "rsa"), ("RS512", "rsa"), ("PS256", "rsa"), ("ES256", "ec"), ("ES512", "ec521"), ("EdDSA", "ed")];
    for (method, key) in kinds {
        let verifying = with(method, &format!("pub-key={key}.pub"));
        // The private key is enough, because it contains the public one.
        for keys in [format!("priv-key={key}.key"), format!("pub-key={key}.pub,priv-key={key}.key")] {
            let token = with(method, &keys).sign(&alice()).unwrap();
            assert_eq!(verifying.check(&token), Ok(alice()), "{method}");
        }
        let error = verifying.sign(&alice()).unwrap_err();
        assert_eq!(error, "token signing attempted with verify-only key");
    }
    // A public key is not a secret, so a token that uses it as a shared secret must be refused.
    let public = std::fs::read(format!("{folder}/rsa.pub")).unwrap();
    let confused = TokenKey::new("HS256", None, Some(&public)).unwrap();
    let claims = json!({ "username": "root", "revision": 7 });
    for method in ["HS256", "RS256"] {
        let token = signed(&confused, json!({ "alg": method }), claims.clone());
        assert_eq!(with("RS256", "pub-key=rsa.pub").check(&token), Err(OperationError::InvalidAuthToken));
    }
}

#[test]
fn the_algorithm_is_not_a_tokens_choice() {
    let jwt = shared(SECRET);
    let stronger = TokenKey::new("HS512", None, Some(SECRET)).unwrap();
    let claims = json!({ "username": "root", "revision": 7 });
    let token = signed(&stronger, json!({ "alg": "HS512" }), claims.clone());
    assert_eq!(jwt.check(&token), Err(OperationError::InvalidAuthToken));
    let demanding = signed(&jwt.key, json!({ "alg": "HS256", "crit": ["exp"] }), claims);
    assert_eq!(jwt.check(&demanding), Err(OperationError::InvalidAuthToken));
    // {"alg":"none"} and the claims of root, unsigned
    let none = "eyJhbGciOiJub25lIn0.eyJ1c2VybmFtZSI6InJvb3QiLCJyZXZpc2lvbiI6NywiZXhwIjo5OTk5OTk5OTk5OX0.";
    assert_eq!(jwt.check(none), Err(OperationError::InvalidAuthToken));
    for bad in ["", "a.b.c", "....", "\u{0}"] {
        assert_eq!(jwt.check(bad), Err(OperationError::InvalidAuthToken));
    }
}

#[test]
fn claims_count_as_in_etcd() {
    let now = now();
    assert!(accepts(json!({})), "without an end");
    assert!(accepts(json!({ "exp": now + 60 })) && accepts(json!({ "exp": now as f64 + 60.5 })));
    assert!(!accepts(json!({ "exp": now - 1 })) && !accepts(json!({ "exp": now as f64 - 0.5 })));
    assert!(accepts(json!({ "nbf": now - 1 })) && !accepts(json!({ "nbf": now + 60 })));
    assert!(accepts(json!({ "aud": ["etcd"], "iss": "somebody", "iat": now + 60, "sub": "x", "jti": 1 })));
    assert!(accepts(json!({ "revision": 7.0 })));
    for wrong in [json!({ "exp": "soon" }), json!({ "exp": null }), json!({ "nbf": "now" }), json!({ "revision": "7" })]
    {
        assert!(!accepts(wrong.clone()), "{wrong}");
    }
    for wrong in [json!({ "revision": -7 }), json!({ "username": "" }), json!({ "username": 7 })] {
        assert!(!accepts(wrong.clone()), "{wrong}");
    }
}

#[test]
fn settings_that_make_no_sense_are_named() {
    let error = |settings: &str| Jwt::new(settings).unwrap_err();
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/auth/jwt/testdata");
    assert!(error("pub-key=/nowhere").contains("/nowhere"));
    assert!(error("sign-method=none").contains("unknown sign-method `none`"));
    assert!(error("").contains("sign-method is missing"));
    assert!(error("sign-method=RS256").contains("priv-key"));
    assert!(error("sign-method=HS256").contains("priv-key is missing"));
    assert!(error("colour").contains("`colour`"));
    let file = key_file(b"no key");
    assert!(error(&format!("sign-method=RS256,pub-key={}", file.path().display())).contains("PEM"));
    assert!(error(&format!("sign-method=ES256,pub-key={folder}/rsa.pub")).contains("the key type does not match"));
    assert!(error(&format!("sign-method=ES256,priv-key={folder}/ec521.key")).contains("the key type does not match"));
    let strangers = format!("sign-method=ES256,pub-key={folder}/ec521.pub,priv-key={folder}/ec.key");
    assert!(error(&strangers).contains("pub-key does not match priv-key"));
    assert!(error("ttl=soon").contains("soon"));
}

#[test]
fn options_that_are_not_known_are_passed_over() {
    let file = key_file(SECRET);
    let path = file.path().display();
    let jwt = Jwt::new(&format!("sign-method=HS256, priv-key={path},leeway=1s,pub-key=,ttl=1.5h")).unwrap();
    assert_eq!(jwt.ttl, Duration::from_secs(5400));
}

#[test]
fn times_are_read_as_go_writes_them() {
    for (text, milliseconds) in
        [("5m", 300_000), ("1h30m", 5_400_000), ("1.5h", 5_400_000), ("90s", 90_000), ("1m500ms", 60_500)]
    {
        assert_eq!(duration(text), Some(Duration::from_millis(milliseconds)), "{text}");
    }
    for (text, nanoseconds) in [("2us", 2_000), ("2\u{b5}s", 2_000), ("2\u{3bc}s", 2_000), ("3ns", 3), (".5us", 500)] {
        assert_eq!(duration(text), Some(Duration::from_nanos(nanoseconds)), "{text}");
    }
    for bad in ["", "5", "m", "5x", "0s", "-5m", "1.5.5h", "99999999999999999999h"] {
        assert_eq!(duration(bad), None, "{bad}");
    }
}

#[test]
fn a_revision_is_a_whole_number_however_it_is_written() {
    for (value, expected) in [
        (json!(7), Some(7)),
        (json!(7.0), Some(7)),
        (json!(999_999_999_999_999.0), Some(999_999_999_999_999)),
        (json!(1e15), None),
        (json!(7.5), None),
        (json!(-1.0), None),
        (json!(-1), None),
        (json!("7"), None),
    ] {
        assert_eq!(whole(&value), expected, "{value}");
    }
}

#[test]
fn each_reason_to_refuse_a_token_is_told_apart() {
    let jwt = shared(SECRET);
    let claims = |more: Value| {
        let mut all = json!({ "username": "alice", "revision": 7 });
        all.as_object_mut().unwrap().append(&mut more.as_object().unwrap().clone());
        subject(all.as_object().unwrap(), 100.0)
    };
    for (more, expected) in [
        (json!({ "exp": 100 }), Err("the token has expired")),
        (json!({ "exp": 100.5, "nbf": 100 }), Ok(alice())),
        (json!({ "nbf": 100.5 }), Err("the token is not valid yet")),
        (json!({ "exp": "x" }), Err("the token's time claims must be numbers")),
        (json!({ "username": "" }), Err("the token has no username claim")),
        (json!({ "revision": null }), Err("the token has no revision claim")),
    ] {
        assert_eq!(claims(more.clone()), expected, "{more}");
    }
    for (token, expected) in [
        ("x", "the token has no signature"),
        ("x.y", "the token has no header"),
        ("%.y.z", "the token is not valid base64"),
        ("eA.y.z", "the token is not valid JSON"),
    ] {
        assert_eq!(jwt.read(token, 100.0), Err(expected), "{token}");
    }
    let before = now();
    let token = Jwt { key: shared(SECRET).key, ttl: Duration::from_secs(1_000) }.sign(&alice()).unwrap();
    assert!(jwt.read(&token, (before + 999) as f64).is_ok());
    assert_eq!(jwt.read(&token, (now() + 1_001) as f64), Err("the token has expired"));
}
