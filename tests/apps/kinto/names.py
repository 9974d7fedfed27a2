"""The teams and projects, whose names are in Kinto's paths."""

from itertools import product

TEAMS = ["".join(parts) for parts in product(["red", "blue", "green", "amber"], ["fox", "owl", "elk", "bee", "ant"])]
PROJECTS = ["roadmap", "recipes", "travel", "garden", "budget"]
