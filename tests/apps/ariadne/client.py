"""Users with ids, who accept gzip and make four calls each. The rare call places an order."""

import random
import time

import requests

from traffic import RARE, TIMEOUT_SECONDS, URL, action, expect, run

CALLS = {"products": "{ products(first: 10) { name } }", "order": 'mutation { order(name: "tea") { name } }'}
CALLS_PER_VISIT = 4


def visit():
    with requests.Session() as session:
        session.trust_env = False
        session.headers["x-user-id"] = f"user-{random.randrange(5000)}"
        for _ in range(CALLS_PER_VISIT):
            name = "order" if random.random() < RARE else "products"
            with action(name):
                answer = session.post(f"{URL}/graphql", json={"query": CALLS[name]}, timeout=TIMEOUT_SECONDS)
                expect(answer.ok, answer.status_code)
                expect("errors" not in answer.json(), "errors")
            time.sleep(1)


run(visit, requests_per_visit=CALLS_PER_VISIT)
