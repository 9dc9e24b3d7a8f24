"""Applies the files in migrations/ that the database has not seen yet, in one transaction."""

import asyncio
from pathlib import Path

import asyncpg


async def migrate():
    db = await asyncpg.connect(password=Path("/run/secrets/db_password").read_text().strip())
    async with db.transaction():
        await db.execute("CREATE TABLE IF NOT EXISTS migrations (name text PRIMARY KEY)")
        for path in sorted(Path("migrations").glob("*.sql")):
            if await db.fetchval("INSERT INTO migrations VALUES ($1) ON CONFLICT DO NOTHING RETURNING 1", path.name):
                print("applying", path.name)
                await db.execute(path.read_text())
    await db.close()


asyncio.run(migrate())
