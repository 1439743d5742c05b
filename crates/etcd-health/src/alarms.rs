//! The findings for the alarms of etcd's protocol.

use kontiki_api::rpc::{AlarmMember, AlarmType, Member};

use crate::report::Finding;
use crate::standby::is_fence;

pub const FREE_SPACE: &str = "free up space (`kontiki ctl del`, `compaction` and `defrag`) or raise \
                          --quota-backend-bytes, then run `kontiki ctl alarm disarm`";

pub(crate) fn is_cutover_fence(alarm: &AlarmMember) -> bool {
    alarm.alarm() == AlarmType::Corrupt && is_fence(alarm.member_id)
}

/// `is_listed` is false if `members` are only those that have answered.
pub fn finding(alarm: &AlarmMember, members: &[Member], is_listed: bool) -> Option<Finding> {
    let member = members.iter().find(|member| member.id == alarm.member_id);
    let name = member.map_or_else(|| format!("{:x}", alarm.member_id), |member| member.name.clone());
    // An alarm names no member if there is no majority for either state.
    let has_left = is_listed && member.is_none() && alarm.member_id != 0;
    let finding = match alarm.alarm() {
        AlarmType::Nospace => Finding::problem(
            "alarm-nospace",
            format!("NOSPACE alarm on {name}: the cluster accepts only reads and deletes"),
            FREE_SPACE,
        ),
        AlarmType::Corrupt if is_cutover_fence(alarm) => Finding::problem(
            "cutover-fence",
            "a cutover to a standby has fenced this cluster with a CORRUPT alarm. Its data is not corrupt".to_owned(),
            "run `kontiki standby status` for the standby. If it has been promoted, use it instead. Otherwise, run \
             `kontiki standby promote` or `kontiki standby abort`. Do not disarm the alarm, or both sides may accept \
             writes",
        ),
        AlarmType::Corrupt if has_left => Finding::problem(
            "alarm-corrupt",
            format!("CORRUPT alarm on {name}, which is no longer a member"),
            "run `kontiki ctl alarm disarm`. This alarm does not concern the data of the current members",
        ),
        AlarmType::Corrupt => Finding::problem(
            "alarm-corrupt",
            format!("CORRUPT alarm on {name}: its data differs from the other members' data"),
            "compare the members with `kontiki ctl endpoint hashkv --cluster`, replace the member whose hash \
             differs, then run `kontiki ctl alarm disarm`",
        ),
        AlarmType::None => return None,
    };
    Some(finding.about(alarm.member_id))
}
