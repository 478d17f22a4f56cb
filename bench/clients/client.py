"""Django, SQLAlchemy and asyncpg, with their defaults. See programs.mjs."""
import asyncio
import os
import sys
from urllib.parse import urlparse

WRITE_URL, READ_URL = os.environ.get("WRITE_URL"), os.environ["READ_URL"]
IDS = [int(each) for each in os.environ["IDS"].split()]


def with_django():
    import django
    from django.conf import settings
    from django.db import models, transaction

    def database(url):
        parts = urlparse(url)
        login = {"USER": parts.username, "PASSWORD": parts.password, "HOST": parts.hostname, "PORT": parts.port}
        return {"ENGINE": "django.db.backends.postgresql", "NAME": parts.path[1:], **login}

    settings.configure(DATABASES={"default": database(WRITE_URL or READ_URL), "reader": database(READ_URL)})
    django.setup()

    class Note(models.Model):
        id = models.IntegerField(primary_key=True)

        class Meta:
            app_label = "notes"
            db_table = "notes"

    for key in IDS:
        if WRITE_URL and key % 2:
            with transaction.atomic():
                Note.objects.get_or_create(id=key)
        elif WRITE_URL:
            Note.objects.create(id=key)
        yield Note.objects.using("reader").filter(id=key).first() is not None


def with_sqlalchemy():
    from sqlalchemy import create_engine
    from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

    class Base(DeclarativeBase):
        pass

    class Note(Base):
        __tablename__ = "notes"
        id: Mapped[int] = mapped_column(primary_key=True)

    writer, reader = (url and create_engine(url.replace("postgres:", "postgresql+psycopg:")) for url in (WRITE_URL, READ_URL))
    for key in IDS:
        if writer:
            with Session(writer) as session, session.begin():
                if key % 2 == 0 or session.get(Note, key) is None:
                    session.add(Note(id=key))
        with Session(reader) as session:
            yield session.get(Note, key) is not None


def with_asyncpg():
    import asyncpg

    read, write = "SELECT id FROM notes WHERE id = $1", "INSERT INTO notes VALUES ($1)"

    async def visit():
        writer = WRITE_URL and await asyncpg.create_pool(WRITE_URL)
        found = []
        async with asyncpg.create_pool(READ_URL) as reader:
            for key in IDS:
                if writer and key % 2:
                    async with writer.acquire() as connection, connection.transaction():
                        await connection.fetchrow(read, key)
                        await connection.execute(write, key)
                elif writer:
                    await writer.execute(write, key)
                found.append(await reader.fetchrow(read, key) is not None)
        if writer:
            await writer.close()
        return found

    return asyncio.run(visit())


print(sum(globals()["with_" + sys.argv[1]]()))
