"""Users with ids, who read their team's projects with Kinto's own client. The rare endpoint is the team's history."""

import random

from kinto_http import Client
from names import PROJECTS, TEAMS

from traffic import RARE, TIMEOUT_SECONDS, URL, action, run


def visit():
    user = random.randrange(5000)
    client = Client(
        server_url=f"{URL}/v1",
        bucket=TEAMS[user % len(TEAMS)],
        collection=random.choice(PROJECTS),
        headers={"x-user-id": f"user-{user}"},
        timeout=TIMEOUT_SECONDS,
    )
    call = client.get_history if random.random() < RARE else random.choice([client.get_records, client.get_collections])
    with action(call.__name__):
        call()


run(visit, requests_per_visit=1)
