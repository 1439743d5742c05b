//! What the members have said.

use kontiki_api::rpc::{AlarmMember, Member};

use crate::status::MemberStatus;
use crate::trouble::Trouble;

/// The collected reports.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The cluster's list of members, or why it could not be read.
    pub members: Result<Vec<Member>, Trouble>,
    /// The response from each address.
    pub answers: Vec<Answer>,
    /// The active alarms, or why they could not be read.
    pub alarms: Result<Vec<AlarmMember>, Trouble>,
    /// Whether a quorum confirmed a read.
    pub quorum: Result<(), Trouble>,
    /// Members that the leader does not hear. They may still hear the leader, and then notice nothing themselves.
    pub unheard: Vec<u64>,
    /// Pairs of members of which the first has no connection to the second.
    pub broken_links: Vec<(u64, u64)>,
}

/// The response from one address.
#[derive(Clone, Debug)]
pub struct Answer {
    pub endpoint: String,
    /// Other addresses of the same place.
    pub aliases: Vec<String>,
    pub status: Result<MemberStatus, Trouble>,
    /// The member that this is about, if it is not the response from `endpoint` itself, but a report about that member.
    pub relayed_for: Option<u64>,
}

impl Facts {
    /// Why a member could not be reached at its own addresses.
    pub fn trouble_with(&self, member: &Member) -> Option<&Trouble> {
        let relayed = self.answers.iter().filter(|answer| answer.relayed_for == Some(member.id));
        let direct = self.answers.iter().filter(|answer| answer.is_from_address_of(member));
        relayed.chain(direct).find_map(|answer| answer.status.as_ref().err())
    }

    /// Whether a member has responded itself, at any address.
    pub fn has_responded(&self, id: u64) -> bool {
        self.answers.iter().any(|answer| answer.relayed_for.is_none() && answer.member_id() == Some(id))
    }

    /// Why a member that only its peers have reached does not respond to clients. `None` if it merely shares its address.
    pub fn hidden_by(&self, member: &Member) -> Option<&Trouble> {
        self.trouble_with(member).filter(|_| !self.has_responded(member.id))
    }
}

impl Answer {
    /// The member whose status this is.
    pub fn member_id(&self) -> Option<u64> {
        Some(self.status.as_ref().ok()?.header?.member_id)
    }

    /// True if the response is from one of the client URLs of this member.
    pub fn is_from_address_of(&self, member: &Member) -> bool {
        self.relayed_for.is_none() && member.client_urls.iter().any(|url| self.is_from(url))
    }

    /// A report about a member that has not responded itself.
    pub fn relayed(member: &Member, status: Result<MemberStatus, Trouble>) -> Answer {
        Answer { endpoint: member.name.clone(), aliases: Vec::new(), status, relayed_for: Some(member.id) }
    }

    /// True if the response is from this address, in any spelling.
    pub fn is_from(&self, url: &str) -> bool {
        self.endpoint == url || self.aliases.iter().any(|alias| alias == url)
    }

    /// The response of a member that was asked by its ID.
    pub fn of(member: &Member, status: Result<MemberStatus, Trouble>) -> Answer {
        Answer { endpoint: member.name.clone(), aliases: member.client_urls.clone(), status, relayed_for: None }
    }
}
