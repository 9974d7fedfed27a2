//! Encodes metrics that are read at each request.

use std::fmt;

use prometheus_client::encoding::{
    DescriptorEncoder, EncodeGaugeValue, EncodeLabelSet, EncodeMetric,
};
use prometheus_client::metrics::TypedMetric;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

/// Writes one metric after the other, each with its name, its description and its samples.
pub(super) struct SampleEncoder<'a>(pub(super) DescriptorEncoder<'a>);

impl SampleEncoder<'_> {
    /// A gauge without labels.
    pub(super) fn gauge(&mut self, name: &str, help: &str, value: usize) -> fmt::Result {
        let (help, gauge) = (format!("{help}."), ConstGauge::new(value));
        gauge.encode(
            self.0
                .encode_descriptor(name, &help, None, gauge.metric_type())?,
        )
    }

    /// A gauge with a value for each set of labels.
    pub(super) fn gauges<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        self.write(name, help, samples, ConstGauge::new)
    }

    /// A counter with a value for each set of labels. `_total` is added to its name.
    pub(super) fn counters<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, u64)>,
    ) -> fmt::Result {
        self.write(name, help, samples, ConstCounter::new)
    }

    fn write<L: EncodeLabelSet, V, M: EncodeMetric + TypedMetric>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
        metric: fn(V) -> M,
    ) -> fmt::Result {
        let help = format!("{help}.");
        let mut family = self.0.encode_descriptor(name, &help, None, M::TYPE)?;
        for (labels, value) in samples {
            metric(value).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}
