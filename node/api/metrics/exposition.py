"""Writes the series of a scrape in Prometheus' text format, and bounds their number."""

from collections.abc import Iterator
from dataclasses import dataclass

from prometheus_client import Metric, ProcessCollector, generate_latest

from node.api.metrics.series import HELP, Scrape, all_series

MAX_SERIES = 2000
"""Maximum number of series per metric in one scrape."""
MAX_LABEL = 200
"""The number of characters to which label values are cut."""
DROPPED = "corral_metrics_dropped_series"
"""The name of the metric that counts the series left out because of MAX_SERIES."""


@dataclass(frozen=True, slots=True)
class _Collector:
    scrape: Scrape

    def collect(self) -> Iterator[Metric]:
        if self.scrape.scope is None:
            yield from ProcessCollector(registry=None).collect()
        found: dict[str, dict[tuple[tuple[str, str], ...], float]] = {}
        dropped = 0
        for name, labels, value in all_series(self.scrape):
            # Of two series with the same labels the later one counts: during an upgrade, the new container.
            samples, key = (
                found.setdefault(name, {}),
                tuple((label, text[:MAX_LABEL]) for label, text in labels.items()),
            )
            if len(samples) < MAX_SERIES or key in samples:
                samples[key] = value
            else:
                dropped += 1
        found[DROPPED] = {(): dropped}
        for name, samples in found.items():
            metric = Metric(name.removesuffix("_total"), HELP[name], "counter" if name.endswith("_total") else "gauge")
            for key, value in samples.items():
                metric.add_sample(name, dict(key), value)
            yield metric


def render_metrics(scrape: Scrape) -> bytes:
    """Return the body of `/metrics`.  This can take long, so call it in a worker thread."""
    return generate_latest(_Collector(scrape))
