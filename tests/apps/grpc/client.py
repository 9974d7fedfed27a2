"""Two callers without ids, each with one connection. The rare method is `Place`."""

import random
from contextlib import contextmanager

import grpc

from traffic import RARE, TIMEOUT_SECONDS, URL, Lost, action, expect, run

# Channels share their connection unless each has its own pool.
OPTIONS = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]

messages, services = grpc.protos_and_services("shop.proto")
callers = [services.OrdersStub(grpc.insecure_channel(URL.replace("http://", "ipv4:"), OPTIONS)) for _ in range(2)]


@contextmanager
def call(name):
    with action(name):
        try:
            yield
        except grpc.RpcError as error:
            raise Lost(error.code().name) from error


def visit():
    orders = random.choice(callers)
    order = messages.Order(id=random.randrange(1, 10_000))
    if random.random() < RARE:
        order.attachment = bytes(4096)
        with call("Place"):
            orders.Place(order, timeout=TIMEOUT_SECONDS)
    elif random.random() < 0.2:
        with call("List"):
            expect(len(list(orders.List(order, timeout=TIMEOUT_SECONDS))) == 3, "incomplete")
    else:
        with call("Get"):
            orders.Get(order, timeout=TIMEOUT_SECONDS)


run(visit, requests_per_visit=1)
