//! The status of a member: etcd's message, and the typed details that it has no fields for.

use std::ops::Deref;

use kontiki_api::rpc::StatusResponse;
use kontiki_health::level::LevelReport;
use kontiki_health::notice::Notice;
use serde::{Deserialize, Serialize};

use crate::legacy;

/// The value of [`HEADER`](crate::duties::HEADER) with which a caller asks for [`MemberStatus::pack`].
pub const TYPED: &str = "typed";
/// Begins the only entry in the errors of a packed status. JSON follows.
const PACKED: &str = "kontiki-details ";

/// What a member says about itself.
#[derive(Clone, Debug, Default)]
pub struct MemberStatus {
    /// Its errors are empty.
    etcd: StatusResponse,
    pub notices: Vec<Notice>,
    /// `None` for etcd, for releases without feature levels, and for a tenant.
    pub level: Option<LevelReport>,
}

/// The details as they are sent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    notices: Vec<SentNotice>,
    level: Option<LevelReport>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct SentNotice {
    data: serde_json::Value,
    /// For a reader whose release does not know the kind.
    text: String,
}

impl Details {
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("the details have only strings as keys")
    }

    pub fn from_json(text: &str) -> Option<Details> {
        serde_json::from_str(text).ok()
    }
}

impl MemberStatus {
    /// Ignores the errors in `etcd`.
    pub fn new(etcd: StatusResponse, notices: Vec<Notice>, level: Option<LevelReport>) -> MemberStatus {
        MemberStatus { etcd: StatusResponse { errors: Vec::new(), ..etcd }, notices, level }
    }

    /// Combines etcd's message with the details that came with it. Only if there are none, the errors are parsed.
    pub fn received(etcd: StatusResponse, details: Option<Details>) -> MemberStatus {
        let Some(Details { notices, level }) = details else {
            let notices = etcd.errors.iter().map(|error| legacy::read(error)).collect();
            return MemberStatus::new(etcd, notices, None);
        };
        let read = |SentNotice { data, text }| serde_json::from_value(data).unwrap_or(Notice::Other(text));
        MemberStatus::new(etcd, notices.into_iter().map(read).collect(), level)
    }

    /// etcd's message, with the notices as its errors.
    pub fn to_etcd(&self) -> StatusResponse {
        StatusResponse { errors: self.notices.iter().map(Notice::to_string).collect(), ..self.etcd.clone() }
    }

    pub fn details(&self) -> Details {
        let send = |notice: &Notice| SentNotice { data: serde_json::json!(notice), text: notice.to_string() };
        Details { notices: self.notices.iter().map(send).collect(), level: self.level.clone() }
    }

    /// etcd's message with the details in place of its errors, for a caller of `Maintenance.Status` that has asked for them.
    pub fn pack(&self) -> StatusResponse {
        StatusResponse { errors: vec![format!("{PACKED}{}", self.details().to_json())], ..self.etcd.clone() }
    }

    /// Reads the response to such a call. A member that does not know the request sends its errors as usual.
    pub fn unpack(etcd: StatusResponse) -> MemberStatus {
        let details = etcd.errors.first().and_then(|error| Details::from_json(error.strip_prefix(PACKED)?));
        MemberStatus::received(etcd, details)
    }

    pub fn set_quota(&mut self, bytes: i64) {
        self.etcd.db_size_quota = bytes;
    }

    pub fn has(&self, notice: &Notice) -> bool {
        self.notices.contains(notice)
    }
}

impl Deref for MemberStatus {
    type Target = StatusResponse;

    fn deref(&self) -> &StatusResponse {
        &self.etcd
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wording_of_a_notice_does_not_decide_its_kind() {
        let reworded = Notice::SplitBrain("these members have diverged".to_owned());
        let misleading = Notice::Other(Notice::DiskFull.to_string());
        let status = MemberStatus::new(StatusResponse::default(), vec![reworded, misleading], None);
        assert_eq!(MemberStatus::unpack(status.pack()).notices, status.notices);
        assert_ne!(MemberStatus::unpack(status.to_etcd()).notices, status.notices);
    }

    #[test]
    fn a_notice_of_a_later_release_is_a_problem_with_its_text() {
        let details = Details::from_json(r#"{"notices":[{"data":{"on_fire":3},"text":"on fire"}],"later":1}"#);
        let status = MemberStatus::received(StatusResponse::default(), details);
        assert_eq!(status.notices, [Notice::Other("on fire".to_owned())]);
    }
}
