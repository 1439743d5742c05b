//! Compares the verifier with Go's, on chains that `tests/support/chains.go` generates. `KONTIKI_SEED` selects other chains.
#![allow(clippy::unwrap_used)]

use std::process::Command;

use super::tests::{NOW, trust_der};
use super::{Certificate, Purpose};

const CASES: usize = 20_000;
/// Our search checks fewer signatures than Go's. Among this many intermediates with equal names, it may miss a path.
const MANY_INTERMEDIATES: usize = 5;

fn certificates(text: &str) -> Vec<Vec<u8>> {
    let byte = |digits: &[u8]| u8::from_str_radix(str::from_utf8(digits).unwrap(), 16).unwrap();
    text.split(',').map(|hex| hex.as_bytes().chunks(2).map(byte).collect()).collect()
}

fn verify(purpose: &str, trusted: &str, presented: &str) -> Result<(), String> {
    let purpose = if purpose == "client" { Purpose::Client } else { Purpose::Server };
    let authorities = trust_der(certificates(trusted));
    let presented = certificates(presented);
    let presented: Vec<Certificate<'_>> = presented.iter().map(|der| Certificate::read(der).unwrap()).collect();
    let chain = authorities.verify(presented[0].clone(), &presented[1..], purpose, NOW);
    chain.map(drop).map_err(|refusal| refusal.text)
}

#[test]
#[ignore = "needs Go"]
fn go_accepts_the_same_chains() {
    let seed = std::env::var("KONTIKI_SEED").unwrap_or_else(|_| "1".to_owned());
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/chains.go");
    let output = Command::new("go").args(["run", source, &seed, &CASES.to_string()]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut accepted = 0;
    let mut differences = Vec::new();
    let mut given_up = 0;
    for line in String::from_utf8(output.stdout).unwrap().lines() {
        let [theirs, purpose, trusted, presented] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let ours = verify(purpose, trusted, presented);
        accepted += usize::from(ours.is_ok());
        if ours.is_err() && theirs == "accepted" && presented.split(',').count() > MANY_INTERMEDIATES {
            given_up += 1;
        } else if ours.is_ok() != (theirs == "accepted") {
            differences.push(format!("we: {ours:?}; Go: {line}"));
        }
    }
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
    assert!(given_up <= CASES / 5_000, "{given_up}");
    assert!((CASES / 5..CASES * 4 / 5).contains(&accepted), "both verdicts must be common: {accepted}");
}
