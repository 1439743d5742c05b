//! Resolves an argument that identifies a member, by its name or by its hexadecimal ID.
//!
//! An ID always takes precedence, so that an argument means the same as in etcdctl whenever etcdctl accepts it.

use kontiki_api::rpc::Member;
use kontiki_cli::Failure;
use kontiki_etcd_client::Context;

use super::member::members;

/// A hexadecimal argument with more digits than this is always an ID. If a new member were named after the ID of a removed
/// one, repeating the removal would otherwise remove the new member. Shorter arguments, such as `db1` or the host name of a
/// container, may be names.
const NAME_DIGITS_MAX: usize = 12;

/// The member that an argument identifies.
#[derive(Debug, PartialEq)]
pub struct Resolved {
    pub id: u64,
    /// Lists the members if none of them has this ID. It belongs below the server's error.
    pub advice: Option<String>,
}

/// Resolves a name or an ID. The cluster is asked for its members only if the argument may be a name.
pub async fn resolve(context: &Context, word: &str) -> Result<Resolved, Failure> {
    if let Some(id) = unmistakable_id(word) {
        return Ok(Resolved { id, advice: None });
    }
    resolve_among(&members(context, true).await?.members, word)
}

fn resolve_among(members: &[Member], word: &str) -> Result<Resolved, Failure> {
    if let Some(member) = find(members, word)? {
        return Ok(Resolved { id: member.id, advice: None });
    }
    // The server rejects an unknown ID, with the message and the exit code that scripts for etcdctl expect.
    let id = parse_id(word).ok_or_else(|| unknown(members, word))?;
    Ok(Resolved { id, advice: Some(listing(members)) })
}

/// The member with this ID, or else the member with this name. It is an error if several members have the name.
pub fn find<'a>(members: &'a [Member], word: &str) -> Result<Option<&'a Member>, Failure> {
    let id = parse_id(word);
    if let Some(member) = members.iter().find(|member| Some(member.id) == id) {
        return Ok(Some(member));
    }
    // A member has an empty name until its first start. An unset variable in a script must not select that member.
    let named: Vec<&Member> = members.iter().filter(|member| !word.is_empty() && member.name == word).collect();
    if named.len() > 1 {
        let text = format!("the name {word:?} is ambiguous: {} members have it. Specify the member's ID", named.len());
        return Err(Failure::arguments(text).advising(Some(listing(members))));
    }
    Ok(named.first().copied())
}

/// The error for an argument that matches no member. It begins with etcdctl's words.
pub fn unknown(members: &[Member], word: &str) -> Failure {
    Failure::arguments(format!("bad member ID arg (no member has the name or ID {word:?})"))
        .advising(Some(listing(members)))
}

fn parse_id(word: &str) -> Option<u64> {
    u64::from_str_radix(word, 16).ok()
}

fn unmistakable_id(word: &str) -> Option<u64> {
    parse_id(word).filter(|_| word.len() > NAME_DIGITS_MAX)
}

fn listing(members: &[Member]) -> String {
    let mut text = "The cluster has these members:".to_owned();
    for member in members {
        let name = if member.name.is_empty() { "(no name until it is started)" } else { member.name.as_str() };
        text += &format!("\n    {:16x}  {name}  {}", member.id, member.peer_urls.join(","));
    }
    text
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn cluster() -> Vec<Member> {
        let names = [(0xa, "m0"), (0x11, "a"), (0x12, "db1"), (0x13, "twin"), (0x14, "twin"), (0x15, "")];
        names.into_iter().map(|(id, name)| Member { id, name: name.to_owned(), ..Member::default() }).collect()
    }

    #[test]
    fn an_id_takes_precedence_over_a_name() {
        for (word, id) in [("m0", 0xa), ("db1", 0x12), ("a", 0xa), ("00A", 0xa), ("11", 0x11), ("15", 0x15)] {
            assert_eq!(resolve_among(&cluster(), word).unwrap(), Resolved { id, advice: None }, "{word}");
        }
    }

    #[test]
    fn a_full_id_is_never_taken_for_a_name() {
        assert_eq!(unmistakable_id("8e9e05c52164694d"), Some(0x8e9e_05c5_2164_694d));
        assert_eq!(unmistakable_id("8e9e05c52164"), None);
        assert_eq!(unmistakable_id("kontiki-member-0"), None);
    }

    #[test]
    fn an_unknown_id_is_left_to_the_server() {
        let resolved = resolve_among(&cluster(), "db2").unwrap();
        assert_eq!(resolved.id, 0xdb2);
        assert!(resolved.advice.unwrap().contains("12  db1"));
    }

    #[test]
    fn an_ambiguous_unknown_or_empty_name_selects_no_member() {
        for (word, reason) in
            [("twin", "is ambiguous"), ("m9", "no member has"), ("M0", "no member has"), ("", "no member has")]
        {
            let error = resolve_among(&cluster(), word).unwrap_err().in_one_line();
            assert!(error.contains(reason) && error.contains("13  twin") && error.contains("14  twin"), "{error}");
        }
    }
}
