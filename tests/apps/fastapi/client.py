"""Users with ids, who cancel a tenth of their streams. The rare endpoint takes feedback."""

import random
import uuid

import requests

from traffic import RARE, TIMEOUT_SECONDS, URL, action, expect, run

MESSAGE = {"text": "one token at a time"}


def chat(session):
    with action("chat"), session.post(f"{URL}/chat", json=MESSAGE, stream=True, timeout=TIMEOUT_SECONDS) as answer:
        expect(answer.ok, answer.status_code)
        lines = answer.iter_lines()
        expect(next(lines) == b"data: one", "no first token")
        if random.random() >= 0.1:
            expect(b"data: [DONE]" in list(lines), "cut off")


def conversation(session):
    with action("conversation"):
        answer = session.get(f"{URL}/conversations/{uuid.uuid4()}", timeout=TIMEOUT_SECONDS)
        expect(answer.ok, answer.status_code)
        expect(answer.content, "empty")
        expect(answer.elapsed.total_seconds() < 2, "over 2 s")


def feedback(session):
    with action("feedback"):
        answer = session.post(f"{URL}/feedback", json=MESSAGE, timeout=TIMEOUT_SECONDS)
        expect(answer.ok, answer.status_code)


def visit():
    with requests.Session() as session:
        session.trust_env = False
        session.headers["x-user-id"] = f"user-{random.randrange(5000)}"
        request = feedback if random.random() < RARE else random.choice([chat, conversation])
        request(session)


run(visit, requests_per_visit=1)
