//! Reads metrics in Prometheus' text format.

/// The metrics of a member at one moment.
#[derive(Debug)]
pub struct Metrics {
    pub text: String,
}

impl Metrics {
    /// The labels and the value of each sample with this name.
    pub fn samples<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
        self.text.lines().filter_map(move |line| {
            let rest = line.strip_prefix(name)?;
            let (labels, value) = match rest.strip_prefix('{') {
                Some(rest) => rest.rsplit_once('}')?,
                None => ("", rest.strip_prefix(' ')?),
            };
            let value: f64 = value.split_whitespace().next()?.parse().ok()?;
            value.is_finite().then_some((labels, value))
        })
    }

    /// The sum of the samples with this name whose labels contain `filter`. None if there is no such sample.
    pub fn sum(&self, name: &str, filter: &str) -> Option<f64> {
        self.samples(name).filter(|(labels, _)| labels.contains(filter)).map(|(_, value)| value).reduce(|a, b| a + b)
    }

    /// The histogram with this name whose labels contain `filter`.
    pub fn histogram(&self, name: &str, filter: &str) -> Histogram {
        let name = format!("{name}_bucket");
        let buckets = self.samples(&name).filter(|(labels, _)| labels.contains(filter));
        Histogram(buckets.filter_map(|(labels, count)| Some((label(labels, "le")?.parse().ok()?, count))).collect())
    }
}

/// The value of a label that contains neither commas nor quotes.
pub fn label<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
    labels.split(',').find_map(|pair| pair.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
}

/// Upper bounds in rising order, each with the number of observations up to it.
#[derive(Debug)]
pub struct Histogram(Vec<(f64, f64)>);

impl Histogram {
    /// The number of observations.
    pub fn count(&self) -> f64 {
        self.0.last().map_or(0.0, |(_, count)| *count)
    }

    /// What was observed after an earlier state of the same histogram.
    pub fn since(&self, earlier: &Histogram) -> Histogram {
        Histogram(self.0.iter().zip(&earlier.0).map(|((bound, now), (_, then))| (*bound, now - then)).collect())
    }

    /// The highest bound that at least this share of the observations exceeds, or zero.
    pub fn exceeded_by(&self, share: f64) -> f64 {
        let count = self.count();
        let exceeded = self.0.iter().filter(|(_, within)| count > 0.0 && count - within >= share * count);
        exceeded.map(|(bound, _)| *bound).fold(0.0, f64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_and_histograms() {
        let text = "# HELP a b\na 1e+03\nab 5\nc{x=\"1\"} 2 1700\nc{x=\"2\"} 3\nd NaN\ne\n\
                    h_bucket{To=\"f\",le=\"0.1\"} 4\nh_bucket{To=\"f\",le=\"0.2\"} 9\nh_bucket{To=\"f\",le=\"+Inf\"} 10\n";
        let metrics = Metrics { text: text.to_owned() };
        let sums = [("a", ""), ("c", ""), ("c", "x=\"2\""), ("d", ""), ("e", "")].map(|(a, b)| metrics.sum(a, b));
        assert_eq!(sums, [Some(1000.0), Some(5.0), Some(3.0), None, None]);
        let histogram = metrics.histogram("h", "To=\"f\"");
        assert_eq!([0.7, 0.5, 0.01].map(|share| histogram.exceeded_by(share)), [0.0, 0.1, 0.2]);
        assert_eq!((histogram.count(), histogram.since(&histogram).exceeded_by(0.5)), (10.0, 0.0));
    }
}
