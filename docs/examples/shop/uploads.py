"""The server for uploads: it stores files of up to 1 MiB in a volume, and serves them."""

import asyncio
import uuid
from pathlib import Path

from aiohttp import web

FOLDER = Path("/uploads")


async def upload(request):
    """Store the body under a new name, and answer with its path.  A file never changes afterwards."""
    name = uuid.uuid4().hex
    await asyncio.to_thread((FOLDER / name).write_bytes, await request.read())
    return web.Response(text=f"/uploads/{name}\n", status=201)


app = web.Application()
app.add_routes([web.post("/uploads", upload), web.static("/uploads", FOLDER)])
web.run_app(app, port=8000)
