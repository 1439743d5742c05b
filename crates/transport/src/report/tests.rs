//! What the layer above receives, and how often an operator is warned.
#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use std::sync::atomic::AtomicUsize;

use kontiki_raft::NodeId;

use super::*;

#[test]
fn nothing_is_delivered_after_the_end() {
    let count = Arc::new(AtomicUsize::new(0));
    let counted = count.clone();
    let deliver = move |batch: Vec<Received>| _ = counted.fetch_add(batch.len(), Ordering::Relaxed);
    let reporter = Reporter::new(Arc::new(deliver));
    let news = || vec![Received::Connected(NodeId(1)), Received::Suspect(NodeId(1))];
    assert!(!reporter.is_closed());
    reporter.deliver(news());
    assert_eq!(count.load(Ordering::Relaxed), 2);
    reporter.close();
    assert!(reporter.is_closed());
    reporter.deliver(news());
    assert_eq!(count.load(Ordering::Relaxed), 2);
}

/// If there is much to do, tasks that are ready come first.
#[tokio::test]
async fn frames_are_handled_after_they_were_delivered() {
    for gathers in [true, false] {
        let order = Arc::new(Mutex::new(Vec::new()));
        let reporter = Reporter::new(Arc::new(|_| ()));
        reporter.tend().await; // nobody handles anything yet
        let handles = |name: &'static str| {
            let order = order.clone();
            Tend { turn: Box::new(move || order.lock().push(name)), gathers: Box::new(move || gathers) }
        };
        reporter.tend_with(handles("first"));
        reporter.tend_with(handles("second"));
        let others = order.clone();
        let task = tokio::spawn(async move { others.lock().push("another task") });
        reporter.tend().await;
        task.await.unwrap();
        let expected = if gathers { ["another task", "first"] } else { ["first", "another task"] };
        assert_eq!(*order.lock(), expected);
    }
}

#[test]
fn a_warning_is_repeated_after_ten_seconds() {
    let (limit, second) = (WarnLimit::default(), Duration::from_secs(1));
    let last = |ago| *limit.0.lock() = Instant::now().checked_sub(ago);
    assert!(limit.is_due() && !limit.is_due());
    limit.reset();
    assert!(limit.is_due() && !limit.is_due());
    last(5 * second);
    assert!(!limit.is_due());
    last(10 * second);
    assert!(limit.is_due() && !limit.is_due());
}
