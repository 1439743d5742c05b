//! The change feed of real stores, through `kontiki ranges watch` and through TiKV's protocol.

use kontiki_tikv_api::cdcpb::{ChangeDataEvent, ChangeDataRequest, LogType, OpType};
use prost::Message;

use super::grpc::Call;
use super::{Operated, commit, range_of};

#[tokio::test(flavor = "multi_thread")]
async fn watch_prints_the_changes_of_a_span_between_two_moments_unless_they_are_collected() {
    let Operated { terminal, client, stores: _stores } = &Operated::start(1, &[]).await;
    let since = commit(client, &[("b", "0")]).await;
    let first = commit(client, &[("a", "outside"), ("b", "1\t\n")]).await;
    terminal.text("split c").await;
    let second = commit(client, &[("b", "")]).await;
    commit(client, &[("c", "later")]).await;
    let line = format!("watch b --since {since} --until {second} --previous");
    assert_eq!(
        terminal.text(&line).await,
        format!("{first}\tput\tb\t1\\x09\\x0a\t0\n{second}\tdelete\tb\t\t1\\x09\\x0a\n")
    );
    terminal.text("gc --keep 0s").await;
    terminal.refuses(&line, "The earliest possible start is --since").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registration_of_a_region_outlives_its_splits_and_its_leader() {
    let mut cluster = Operated::start(3, &[]).await;
    cluster.terminal.text("balance off").await;
    let region_id = range_of(&cluster.terminal, "a").await;
    cluster.terminal.text(&format!("lead {region_id} 2")).await;
    let request = ChangeDataRequest {
        region_id,
        checkpoint_ts: commit(&cluster.client, &[("a", "0")]).await.0,
        ..Default::default()
    };
    let mut call =
        Call::open(&cluster.stores[0].address, None, "/cdcpb.ChangeData/EventFeed", &[], &request.encode_to_vec())
            .await;
    commit(&cluster.client, &[("a", "1"), ("z", "1")]).await;
    cluster.terminal.text("split m").await;
    commit(&cluster.client, &[("z", "2")]).await;
    cluster.kill(2);
    cluster.terminal.until("get a --txn", |_| true).await;
    let last = commit(&cluster.client, &[("a", ""), ("z", "3")]).await;

    let (mut rows, mut resolved) = (Vec::new(), 0);
    while resolved < last.0 {
        let event = ChangeDataEvent::decode(call.next().await.unwrap()).unwrap();
        let entries = event.events.into_iter().flat_map(|event| event.entries.unwrap().entries);
        rows.extend(
            entries.filter(|row| row.r#type() == LogType::Committed).inspect(|row| assert!(row.commit_ts > resolved)),
        );
        resolved = event.resolved_ts.map_or(resolved, |it| it.ts);
    }
    rows.sort_by_key(|row| row.key.clone());
    let shown = rows.iter().map(|row| {
        format!(
            "{}{}{}",
            row.key.escape_ascii(),
            if row.op_type() == OpType::Put { '=' } else { '-' },
            row.value.escape_ascii()
        )
    });
    assert_eq!(shown.collect::<Vec<_>>(), ["a=1", "a-", "z=1", "z=2", "z=3"]);
}
