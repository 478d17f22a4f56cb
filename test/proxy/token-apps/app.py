# A Django application around the manual's middleware, which is in MIDDLEWARE. It prints its port.
import os
from concurrent.futures import ThreadPoolExecutor
from socketserver import ThreadingMixIn
from urllib.parse import urlparse
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

from django import forms
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import Error, connection, models, transaction
from django.http import HttpResponse, StreamingHttpResponse
from django.urls import path

exec(os.environ["MIDDLEWARE"])

url = urlparse(os.environ["DATABASE_URL"])
database = {"HOST": url.hostname, "PORT": url.port, "NAME": url.path[1:], "USER": url.username, "PASSWORD": url.password}
settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=[f"{__name__}.tidemark_tokens"],
    DATABASES={alias: {"ENGINE": "django.db.backends.postgresql", "CONN_MAX_AGE": None, **database} for alias in ("default", "second")},
)
application = get_wsgi_application()
worker = ThreadPoolExecutor(1)


class Note(models.Model):
    class Meta:
        app_label = "notes"
        db_table = "notes"


def note(request, id):
    if request.method == "POST" or "write" in request.GET:
        Note.objects.create(id=id)
        if "fail" in request.GET:
            raise RuntimeError("after the write")
    if "latest" in request.GET:
        read_latest(request.GET["latest"] == "true")
    if "stream" in request.GET:
        return StreamingHttpResponse(str(Note.objects.filter(id=each).count()) for each in [id])
    found = Note.objects.filter(id=id).exists()
    if "reconnect" in request.GET:
        connection.close()
    if "says" in request.GET:
        return HttpResponse(status=200 if found else 404, headers={request.GET["says"]: "max-age=60, public"})
    with connection.cursor() as cursor:
        cursor.execute("SHOW tidemark.last")
        return HttpResponse(cursor.fetchone()[0], status=200 if found else 404)


def form(request):
    field = forms.ModelChoiceField(Note.objects.filter(id=0))
    return HttpResponse(field.widget.render("note", None), headers={"Cache-Control": "max-age=60, public"})


def probe(request):
    if "latest" in request.GET:
        read_latest(True)
    return HttpResponse("alive")


def lose_connection():
    try:
        connection.cursor().execute("SELECT pg_terminate_backend(pg_backend_pid())")
    except Error:
        pass


def abort():
    try:
        with transaction.atomic():
            Note.objects.create(id=-1)
            connection.close()
            raise RuntimeError("in the transaction")
    except RuntimeError:
        pass


def steps(request, id):
    """Runs the steps that the query names, and answers with the results of the reads."""
    found = []

    def copy():
        with connection.cursor() as cursor, cursor.copy("COPY notes FROM STDIN") as rows:
            rows.write_row([id])

    def on_driver():
        connection.connection.execute("INSERT INTO notes VALUES (%s)", [id])

    def raw():
        connection.ensure_connection()
        on_driver()

    def empty_transaction():
        statements = []
        with connection.execute_wrapper(lambda run, *args: statements.append(args) or run(*args)), transaction.atomic():
            pass
        found.append(len(statements))

    actions = {
        "read": lambda: found.append(Note.objects.filter(id=id).count()),
        "write": lambda: Note.objects.create(id=id),
        "transaction": transaction.atomic(lambda: Note.objects.create(id=id)),
        "copy": copy,
        "raw": raw,
        "raw_transaction": transaction.atomic(on_driver),
        "raw_transaction_with_cursor": transaction.atomic(lambda: (on_driver(), Note.objects.count())),
        "other_write": lambda: Note.objects.using("second").create(id=id),
        "other_read": lambda: Note.objects.using("second").count(),
        "thread": lambda: worker.submit(actions["write"]).result(),
        "empty_transaction": empty_transaction,
        "latest": lambda: read_latest(True),
        "release": lambda: connection.close(),
        "reconnect": lambda: (connection.close(), connection.connect()),
        "lose": lose_connection,
        "abort": abort,
    }
    for name in request.GET["do"].split(","):
        actions[name]()
    return HttpResponse(",".join(map(str, found)))


urlpatterns = [path("notes/<int:id>", note), path("steps/<int:id>", steps), path("form", form), path("probe", probe)]


class Server(ThreadingMixIn, WSGIServer):
    """Few threads, so that users share their connections."""

    request_queue_size = 128
    threads = ThreadPoolExecutor(4)

    def process_request(self, request, address):
        self.threads.submit(self.process_request_thread, request, address)


class Handler(WSGIRequestHandler):
    def log_message(self, *_):
        pass


server = make_server("127.0.0.1", 0, application, Server, Handler)
print(server.server_port, flush=True)
server.serve_forever()
