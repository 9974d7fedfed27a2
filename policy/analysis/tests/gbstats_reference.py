"""Writes data sets, and the relative lifts that gbstats finds in them, for gbstats.rs.

    pip install gbstats==0.8.0
    python policy/analysis/tests/gbstats_reference.py
"""

import json
import random
from collections import Counter
from pathlib import Path

from gbstats.frequentist.tests import FrequentistConfig, SequentialConfig, SequentialTwoSidedTTest, TwoSidedTTest
from gbstats.models.statistics import ProportionStatistic, SampleMeanStatistic

# Pairs of a value and the number of units that have it. Zero stands for no action.
Histogram = list[tuple[float, int]]

PRICES = [0.99, 4.5, 12.0, 19.99, 49.0, 250.0]
POPULARITY = [30, 25, 20, 15, 8, 2]

# The units and conversion rate of each group, and the number of goals.
EXPERIMENTS: list[tuple[list[tuple[int, float]], int]] = [
    ([(400, 0.6), (400, 0.7)], 1),
    ([(2500, 0.1), (2500, 0.12)], 1),
    ([(9000, 0.2), (1000, 0.17)], 1),
    ([(1500, 0.3), (28500, 0.3)], 1),
    ([(200000, 0.01), (200000, 0.011)], 1),
    ([(5000, 0.05), (5000, 0.25)], 1),
    ([(7000, 0.9), (3000, 0.5)], 2),
    ([(4000, 0.15), (4000, 0.16), (4000, 0.1)], 1),
    ([(30000, 0.04), (15000, 0.05), (5000, 0.04)], 2),
    ([(6000, 0.4), (6000, 0.42), (6000, 0.38), (6000, 0.4)], 5),
]


def draw(rng: random.Random, measure: str, units: int, rate: float) -> Histogram:
    def value() -> float:
        return rng.choices(PRICES, POPULARITY)[0] if measure == "mean" else 1.0

    return sorted(Counter(value() if rng.random() < rate else 0.0 for _ in range(units)).items())


def statistic(measure: str, histogram: Histogram) -> ProportionStatistic | SampleMeanStatistic:
    units, total, squares = (sum(value**power * count for value, count in histogram) for power in range(3))
    if measure == "conversion":
        return ProportionStatistic(n=int(units), sum=total)
    return SampleMeanStatistic(n=int(units), sum=total, sum_squares=squares)


def data_set(rng: random.Random, measure: str, groups: list[tuple[int, float]], goals: int) -> dict[str, object]:
    histograms = [draw(rng, measure, units, rate) for units, rate in groups]
    control, *others = (statistic(measure, histogram) for histogram in histograms)
    config = SequentialConfig(
        difference_type="relative", alpha=0.05 / (len(others) * goals), sequential_tuning_parameter=5000
    )
    results = [SequentialTwoSidedTTest(control, other, config).compute_result() for other in others]
    lifts = [[result.expected, *result.ci] for result in results]
    once = FrequentistConfig(difference_type="relative", alpha=0.05 / len(others))
    results = [TwoSidedTTest(control, other, once).compute_result() for other in others]
    fixed = [[result.expected, *result.ci] for result in results]
    return {"measure": measure, "goals": goals, "histograms": histograms, "lifts": lifts, "fixed": fixed}


def main() -> None:
    rng = random.Random(1)
    sets = [data_set(rng, measure, *experiment) for measure in ("conversion", "mean") for experiment in EXPERIMENTS]
    Path(__file__).with_suffix(".json").write_text("[\n" + ",\n".join(map(json.dumps, sets)) + "\n]\n")


if __name__ == "__main__":
    main()
