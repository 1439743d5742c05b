//! `--leader-priority` decides which members lead the default tenant and all others.

use super::Site;
use crate::support::wait_for;

/// Waits until the member at this position leads every tenant.
async fn until_led_by(site: &Site, member: usize) {
    wait_for(async || {
        let list: serde_json::Value = serde_json::from_str(&site.insists("tenant list -w json")).unwrap();
        let leaders: Vec<_> = list["tenants"].as_array().unwrap().iter().map(|tenant| &tenant["leader"]).collect();
        let default = site.cluster.leader().await;
        let is_done = default == Some(member) && leaders.iter().all(|leader| **leader == format!("m{member}"));
        is_done.then_some(()).ok_or(format!("{default:?} and {leaders:?} lead, instead of {member}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_available_member_with_the_highest_priority_leads_all_tenants() {
    let mut site = Site::prepare(3, &[]);
    site.cluster.add_flag(0, "--leader-priority=1".to_owned());
    site.cluster.add_flag(2, "--leader-priority=200".to_owned());
    site.cluster.start_all().await;
    for number in 0..6 {
        site.insists(&format!("tenant create shop{number}"));
    }
    until_led_by(&site, 2).await;

    site.cluster.kill(2);
    for number in 0..6 {
        site.insists(&format!("ctl --tenant shop{number} put key value"));
    }
    until_led_by(&site, 1).await;
    // The first leader, and its successor.
    wait_for(async || {
        let log = site.cluster.log(1);
        (log.matches("a leader was elected").count() >= 2).then_some(()).ok_or(log)
    })
    .await;
    site.cluster.start_member(2).await;
    until_led_by(&site, 2).await;

    site.cluster.kill(0);
    let flags = site.cluster.flags(0).into_iter().map(|flag| flag.replace("priority=1", "priority=255"));
    site.cluster.set_flags(0, flags.collect());
    site.cluster.start_member(0).await;
    until_led_by(&site, 0).await;
}
