"""An order service. The build `limit` lowers the message size limit, so gRPC refuses `Place` with RESOURCE_EXHAUSTED."""

import sys
from concurrent.futures import ThreadPoolExecutor

import grpc

build, port = sys.argv[1:]
messages, services = grpc.protos_and_services("shop.proto")


class Orders(services.OrdersServicer):
    def Get(self, request, context):
        return request

    def List(self, request, context):
        return (messages.Order(id=request.id + offset) for offset in range(3))

    def Place(self, request, context):
        return messages.Order(id=request.id)


options = [("grpc.max_receive_message_length", 1024)] if build == "limit" else []
server = grpc.server(ThreadPoolExecutor(4), options=options)
services.add_OrdersServicer_to_server(Orders(), server)
server.add_insecure_port(f"127.0.0.1:{port}")
server.start()
server.wait_for_termination()
