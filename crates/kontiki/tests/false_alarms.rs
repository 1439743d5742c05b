//! The commands of the etcd store rely on what the cluster knows, and alarms end with their cause.

use kontiki_api::rpc::alarm_request::AlarmAction;
use kontiki_api::rpc::maintenance_client::MaintenanceClient;
use kontiki_api::rpc::{AlarmRequest, AlarmType};

use crate::support::{Cluster, eventually, free_ports, run};

/// Runs `kontiki ctl` against the first member, and returns all of its output.
fn ctl(cluster: &Cluster, line: &str) -> Result<String, String> {
    let endpoint = cluster.client_url(0);
    let words: Vec<&str> = ["ctl", "--endpoints", endpoint.as_str()].into_iter().chain(line.split(' ')).collect();
    let (status, out, err) = run(cluster.directory(), &words);
    if status.success() { Ok(out + &err) } else { Err(out + &err) }
}

fn until_status(cluster: &Cluster, words: &str) -> String {
    eventually(|| {
        let text = ctl(cluster, "status").unwrap_or_else(|text| text);
        if text.contains(words) { Ok(text) } else { Err(text) }
    })
}

async fn advertising(url: impl Fn(&Cluster) -> String) -> Cluster {
    let mut cluster = Cluster::prepare(3, &[]);
    for index in 0..3 {
        cluster.add_flag(index, format!("--advertise-client-urls={}", url(&cluster)));
    }
    cluster.start_all().await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn behind_a_tunnel_only_a_stopped_member_is_replaced() {
    let mut cluster = advertising(|_| format!("http://127.0.0.1:{}", free_ports(1)[0])).await;
    until_status(&cluster, "3 of 3 voting members are responding");
    for name in ["m0", "m1"] {
        let refusal = ctl(&cluster, &format!("member replace {name}")).unwrap_err();
        assert!(refusal.contains(&format!("cannot replace member {name}")), "{refusal}");
    }
    cluster.pause(1);
    until_status(&cluster, "Writes work. Resume or restart m1");
    let refusal = ctl(&cluster, "member replace m1").unwrap_err();
    assert!(refusal.contains("cannot replace member m1"), "{refusal}");
    cluster.kill(1);
    eventually(|| ctl(&cluster, "member replace m1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_share_an_address_are_told_apart() {
    let mut cluster = advertising(|cluster| cluster.client_url(0)).await;
    until_status(&cluster, "is healthy.\n3 of 3");
    assert!(ctl(&cluster, "member replace m2").unwrap_err().contains("cannot replace member m2"));
    cluster.kill(2);
    until_status(&cluster, "unavailable. Start m2.");
    cluster.start_member(2).await;
    until_status(&cluster, "is healthy.\n3 of 3");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_alarms_of_a_member_end_when_it_is_removed() {
    let mut cluster = Cluster::start(3, &["--auto-disarm-nospace"]).await;
    let member_id = cluster.status(2).await.unwrap().header.unwrap().member_id;
    cluster.kill(2);
    eventually(|| ctl(&cluster, "put key value"));
    for alarm in [AlarmType::Nospace, AlarmType::Corrupt] {
        let request = AlarmRequest { action: AlarmAction::Activate.into(), member_id, alarm: alarm.into() };
        MaintenanceClient::new(cluster.channel(0)).alarm(request).await.unwrap();
    }
    until_status(&cluster, "Writes are being rejected");
    eventually(|| ctl(&cluster, &format!("member remove {member_id:x}")));
    until_status(&cluster, "is healthy.");
}
