"""Readers and editors, each with a cookie jar. The rare endpoint is the admin login."""

import random
import re
import time

import requests

from traffic import RARE, TIMEOUT_SECONDS, URL, action, expect, run

REQUESTS_PER_VISIT = 4
LOGIN = "/admin/login/?next=/admin/"


def read(session, name, path):
    with action(name):
        page = session.get(URL + path, allow_redirects=False, timeout=TIMEOUT_SECONDS)
        expect(page.status_code == 200, page.status_code)
    time.sleep(random.random())
    return page.text


def log_in(session):
    form = read(session, "login form", LOGIN)
    with action("login"):
        token = re.search(r'name="csrfmiddlewaretoken" value="(\w+)"', form)[1]
        answer = session.post(
            URL + LOGIN,
            data={"username": "editor", "password": "for-tests-only", "csrfmiddlewaretoken": token},
            # A browser sends both with a form.
            headers={"Origin": URL, "Referer": URL + LOGIN},
            allow_redirects=False,
            timeout=TIMEOUT_SECONDS,
        )
        expect(answer.status_code == 302, answer.status_code)
    read(session, "admin", "/admin/")


def visit():
    with requests.Session() as session:
        session.trust_env = False
        session.verify = "ca.pem"
        read(session, "front page", "/")
        if random.random() < RARE * REQUESTS_PER_VISIT:
            log_in(session)
        else:
            for _ in range(REQUESTS_PER_VISIT - 1):
                read(session, "article", f"/articles/{random.randrange(500)}/")


run(visit, REQUESTS_PER_VISIT)
