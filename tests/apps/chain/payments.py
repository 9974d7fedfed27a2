"""The last service of a chain, over gRPC. It echoes the metadata of each call as JSON."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor

import grpc

build, port = sys.argv[1:]


def charge(request: bytes, context: grpc.ServicerContext) -> bytes:
    return json.dumps({"build": build, **dict(context.invocation_metadata())}).encode()


methods = {"Charge": grpc.unary_unary_rpc_method_handler(charge)}
handlers = [grpc.method_handlers_generic_handler("shop.Payments", methods)]
# By default, gRPC refuses calls at random once all their metadata exceeds 8 KiB, which full baggage alone does.
server = grpc.server(ThreadPoolExecutor(4), handlers, options=[("grpc.max_metadata_size", 16384)])
server.add_insecure_port(f"127.0.0.1:{port}")
server.start()
server.wait_for_termination()
