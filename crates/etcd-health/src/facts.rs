//! What the members have said.

use kontiki_api::rpc::{AlarmMember, Member, StatusResponse};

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
    pub status: Result<StatusResponse, Trouble>,
}

impl Answer {
    /// True if the response is from this address, in any spelling.
    pub fn is_from(&self, url: &str) -> bool {
        self.endpoint == url || self.aliases.iter().any(|alias| alias == url)
    }

    /// The response of a member that was asked by its ID.
    pub fn of(member: &Member, status: Result<StatusResponse, Trouble>) -> Answer {
        Answer { endpoint: member.name.clone(), aliases: member.client_urls.clone(), status }
    }
}
