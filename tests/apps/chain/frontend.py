"""The first service of a chain. It calls orders over HTTP, and leaves the baggage to `opentelemetry-instrument`."""

import sys

import flask
import requests

build, port, orders = sys.argv[1:]
app = flask.Flask(__name__)
# A session keeps cookies, and sends them for all users.
session = requests.Session()
session.trust_env = False


@app.get("/checkout")
def checkout() -> list[dict[str, str]]:
    response = session.get(f"http://{orders}/orders", timeout=10)
    response.raise_for_status()
    return [{"build": build}, *response.json()]


app.run("127.0.0.1", int(port))
