//! Writes the families of the registry, each of them once.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::{Deref, DerefMut};

use kontiki_rpc_server::metrics::Text as Writer;

use super::registry::{MetricFamily, MetricKind, family, metric_families};

/// A text that is being written.
#[derive(Debug, Default)]
pub(crate) struct Text {
    out: Writer,
    written: BTreeSet<&'static str>,
}

impl Text {
    /// Completes the text with all families that were not written: those without labels as zero, the others without
    /// samples.
    pub(crate) fn finish(mut self) -> String {
        for family in metric_families().filter(|family| !self.written.contains(family.name)).collect::<Vec<_>>() {
            self.head(family);
            match family.kind {
                _ if !family.labels.is_empty() => {}
                MetricKind::Counter | MetricKind::Gauge => self.sample(family.name, &[], 0),
                MetricKind::Histogram(bounds) => {
                    self.histogram(family.name, &[], bounds, &vec![0; bounds.len() + 1], 0.0);
                }
            }
        }
        self.out.finish()
    }

    /// Omits a family, instead of showing it as zero.
    pub(crate) fn leave_out(&mut self, name: &'static str) {
        self.written.insert(name);
    }

    /// Starts a family.
    pub(crate) fn family(&mut self, name: &str) {
        self.head(family(name));
    }

    fn head(&mut self, family: &'static MetricFamily) {
        let MetricFamily { name, help, .. } = family;
        self.written.insert(name);
        self.out.family(name, family.kind.word(), help);
    }

    /// Writes a family that has one value.
    pub(crate) fn value(&mut self, name: &str, value: impl Display) {
        self.family(name);
        self.sample(name, &[], value);
    }
}

impl Deref for Text {
    type Target = Writer;

    fn deref(&self) -> &Writer {
        &self.out
    }
}

impl DerefMut for Text {
    fn deref_mut(&mut self) -> &mut Writer {
        &mut self.out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_look_as_prometheus_reads_them() {
        let mut text = Text::default();
        text.value("etcd_mvcc_put_total", 3);
        text.family("etcd_network_peer_round_trip_time_seconds");
        text.histogram("b_seconds", &[("To", "x\"y")], &[0.5, 1.0], &[2, 0, 1], 4.25);
        let whole = text.finish();
        let begun = "# HELP etcd_mvcc_put_total Total number of puts seen by this member.\n\
             # TYPE etcd_mvcc_put_total counter\netcd_mvcc_put_total 3\n\
             # HELP etcd_network_peer_round_trip_time_seconds Round-Trip-Time histogram between peers.\n\
             # TYPE etcd_network_peer_round_trip_time_seconds histogram\n\
             b_seconds_bucket{To=\"x\\\"y\",le=\"0.5\"} 2\n\
             b_seconds_bucket{To=\"x\\\"y\",le=\"1\"} 2\n\
             b_seconds_bucket{To=\"x\\\"y\",le=\"+Inf\"} 3\n\
             b_seconds_sum{To=\"x\\\"y\"} 4.25\nb_seconds_count{To=\"x\\\"y\"} 3\n";
        assert!(whole.starts_with(begun), "{whole}");
        assert_eq!(whole.matches("# TYPE etcd_mvcc_put_total ").count(), 1);
        assert!(whole.contains("\netcd_mvcc_delete_total 0\n"), "what nobody fills stands at zero");
        assert!(whole.contains("\netcd_disk_backend_defrag_duration_seconds_bucket{le=\"409.6\"} 0\n"));
    }
}
