"""The shop's web server: it takes orders, and shows how many there are."""

import tomllib
from pathlib import Path

import asyncpg
from aiohttp import web

CONFIG = tomllib.loads(Path("/etc/shop.toml").read_text())
PLACE_ORDER = """
    WITH placed AS (
        INSERT INTO orders (id, product, quantity) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING RETURNING *
    )
    UPDATE products SET sold = sold + quantity FROM placed WHERE name = product RETURNING true
"""


async def front_page(request):
    count = await request.app["db"].fetchval("SELECT count(*) FROM orders")
    return web.Response(text=f"{CONFIG['greeting']}! Orders so far: {count}\n")


async def place_order(request):
    """Store an order.  The client chooses its id, so it can safely repeat a request that got no answer."""
    try:
        order = await request.json()
        is_new = await request.app["db"].fetchval(PLACE_ORDER, order["id"], order["product"], order["quantity"])
    except (KeyError, TypeError, ValueError, asyncpg.DataError, asyncpg.IntegrityConstraintViolationError):
        raise web.HTTPBadRequest(text="An order needs an id, a known product and a positive quantity.\n") from None
    return web.json_response({"id": order["id"]}, status=201 if is_new else 200)


async def database(app):
    """Keep a pool that connects on demand, so that the server also starts while the database is down."""
    password = Path("/run/secrets/db_password").read_text().strip()
    async with asyncpg.create_pool(password=password, min_size=0, timeout=5, command_timeout=30) as app["db"]:
        yield


app = web.Application()
app.cleanup_ctx.append(database)
app.add_routes([web.get("/", front_page), web.post("/orders", place_order)])
web.run_app(app, port=8000)
