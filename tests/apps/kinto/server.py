"""Kinto, the JSON store, unmodified. Its builds differ in their settings.

`next` lowers the page size. The broken build `history` has lost its plugin, so each team's history answers 404.
"""

import sys

import kinto
import waitress
from names import PROJECTS, TEAMS
from webob import Request

build, port = sys.argv[1:]
settings = {
    **{f"kinto.{name}_backend": f"kinto.core.{name}.memory" for name in ("storage", "cache", "permission")},
    "kinto.bucket_create_principals": "system.Everyone",
    "kinto.bucket_write_principals": "system.Everyone",
    "kinto.includes": "" if build == "history" else "kinto.plugins.history",
    "kinto.paginate_by": "50" if build == "next" else "100",
    "kinto.userid_hmac_secret": "test",
    "multiauth.policies": "basicauth",
}
app = kinto.main({}, **settings)
for team in TEAMS:
    for path in ["", *(f"/collections/{project}" for project in PROJECTS)]:
        answer = Request.blank(f"/v1/buckets/{team}{path}", method="PUT").get_response(app)
        assert answer.status_code == 201, answer
waitress.serve(app, host="127.0.0.1", port=int(port), channel_timeout=3600)
