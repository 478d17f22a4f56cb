# Ordinary Django, which reaches the proxy by DATABASE_URL. See docs/proxy.md.
import os
from urllib.parse import unquote, urlparse

import django
from django.conf import settings
from django.db import connection, models

url = urlparse(os.environ["DATABASE_URL"])
settings.configure(DATABASES={"default": {
    "ENGINE": "django.db.backends.postgresql",
    "HOST": url.hostname, "PORT": url.port, "NAME": url.path[1:],
    "USER": url.username, "PASSWORD": unquote(url.password),
}})
django.setup()

class Photo(models.Model):
    title = models.TextField()

    class Meta:
        app_label = "album"

if Photo._meta.db_table not in connection.introspection.table_names():
    with connection.schema_editor() as editor:
        editor.create_model(Photo)

photo = Photo.objects.create(title="Sunset")
print(Photo.objects.get(id=photo.id).title)  # always found

cursor = connection.cursor()
cursor.execute("SHOW tidemark.last")  # which server answered, and why
print(cursor.fetchone()[0])
