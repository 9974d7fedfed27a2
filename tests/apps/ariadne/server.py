"""A GraphQL shop that compresses its responses.

`next` adds a field. Broken builds answer 200 with errors: `database` for every call, and `mutation` for orders.
"""

import sys

import uvicorn
from ariadne import MutationType, QueryType, make_executable_schema
from ariadne.asgi import GraphQL
from starlette.middleware.gzip import GZipMiddleware

build, port = sys.argv[1:]
SCHEMA = f"""
type Product {{ name: String! {"price: Int" if build == "next" else ""} }}
type Query {{ products(first: Int!): [Product!] }}
type Mutation {{ order(name: String!): Product }}
"""
query = QueryType()
mutation = MutationType()


@query.field("products")
def products(*_, first):
    if build == "database":
        raise ConnectionError("the database is unreachable")
    return [{"name": f"Product {number}"} for number in range(first)]


@mutation.field("order")
def order(*_, name):
    if build in ("database", "mutation"):
        raise LookupError("the table `orders` does not exist")
    return {"name": name}


app = GZipMiddleware(GraphQL(make_executable_schema(SCHEMA, query, mutation)), minimum_size=1)
uvicorn.run(app, host="127.0.0.1", port=int(port), log_level="warning", timeout_keep_alive=3600)
