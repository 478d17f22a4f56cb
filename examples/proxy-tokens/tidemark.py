# Django middleware that carries tokens to Tidemark's proxy. See docs/proxy.md.
import base64
import logging
import os
import re
import secrets
import socket
import threading
import time
from contextlib import ExitStack, closing, contextmanager, suppress
from http.cookies import Morsel
from urllib.parse import parse_qsl

from django.db import Error, InterfaceError, OperationalError, ProgrammingError, connection, connections, transaction
from django.db.backends.postgresql.base import DatabaseWrapper
from django.utils.cache import patch_cache_control

TOKEN = re.compile(r"[\w-]{8,256}", re.ASCII)
CREDENTIAL = re.compile(r"(?i)auth(?!or(?!i[sz]))|token(?!s)|key(?!s|word)|secret|passw|credential|signature|session|bearer|jwt"
                        r"|(forwarded|remote)-(user|email)$|-user-?(id|info)$|-oidc-|client-principal")
NO_LOGIN = re.compile(r"(?i)^(sec|tidemark|x-vercel)-|[cx]srf|captcha|idempoten|(\b|_)(next|prev|(next|prev)?page"
                      r"|pagination|continuation|cursor|sync|start|sort|cache)[-_]?(token|key)")
FOR_CDN = ["CDN-Cache-Control", "Surrogate-Control"]

# A token's own cookie expires soon, so that a burst cannot lock a browser out. The cookie "last" outlasts it.
# Tidemark's src/http/cookies/expired-cookies.ts explains why no write is lost.
TOKEN_SECONDS = 60
LASTING_SECONDS = 400 * 86400
TRANSIT_MS = 30_000
EXPIRED_MS = 45_000
RESPONSE_MS = 300_000
ARRIVAL_MS = 5_000
MAX_SKEW_MS = 5_000
MAX_CONCURRENT = 4
MAX_REMOVALS = 8
MAX_BROWSERS = 10_000
LAST_NAME = re.compile(r"tidemark\.last-([\w-]{5})", re.ASCII)
LATE_NAME = re.compile(r"tidemark\.late-\d+", re.ASCII)
STAMPED = re.compile(r"(\d{1,15}-\w{8})\.([\w-]{8,256})", re.ASCII)
STAMP = re.compile(r"(\d+)-(?:(\d{1,4})([sp]))?")  # The request's time, its duration, and whether its token is partial.
FALLBACK = "unknown-fallback"  # Makes the middleware of 0.5.0 ask the primary.
OVERFLOW = "unknown-overflow"  # Stands for the tokens that a burst left out.
NO_TOKEN = re.compile(r"unknown-|AQ[E-H].{5}A{8}")  # These two, and the fallback of the Node middleware.
LOST = "unknown-connection"  # Stands for the writes of a connection whose token could not be collected.
IDLE, IN_TRANSACTION = 0, 2  # PQTRANS_IDLE and PQTRANS_INTRANS of libpq.
WRITE = re.compile(r"(?i)\b(insert|update|delete|merge|truncate|call)\b")
POOLER_CHECK_SECONDS = 5
POOLER_CHECK_ROUNDS = 3
MIXED_TOKENS = ("A pooler gives one client's tidemark.token to another, so the primary serves the reads of all requests. To use replicas "
                "through Tidemark's proxy, set pool_mode = session, or track_extra_parameters = IntervalStyle, tidemark.token "
                "(PgBouncer 1.22), and then restart the application")

issued = {}
issued_lock = threading.Lock()

def cookie_name(token):
    return "tidemark." + token[-8:]

def late_until(token):
    """The end of the window for late writes that a Node service has announced. It precedes the token's signature."""
    return int.from_bytes(base64.urlsafe_b64decode(token + "==")[-22:-16], "big") if len(token) % 4 != 1 else 0

def set_tokens(tokens, latest=False):
    if pooler_check.has_failed:
        tokens, latest = ["none"], True
    with connection.cursor() as cursor:
        cursor.execute("SET tidemark.token = %s", [",".join(["latest", *tokens] if latest else tokens)])

def show_token(cursor):
    try:
        with connection.wrap_database_errors:
            cursor.execute("SHOW tidemark.token")
    except ProgrammingError:  # A new connection to plain PostgreSQL.
        return "none"
    token = cursor.fetchone()[0]
    return token if TOKEN.fullmatch(token) else "none"  # Plain PostgreSQL repeats the SET.

def own_token(cursor):
    return "none" if pooler_check.has_failed else show_token(cursor)

def current_token():
    with connection.cursor() as cursor:
        return own_token(cursor)

def uncertain_token():
    """Only the proxy can sign a token which says that the client may have written."""
    if not pooler_check.has_failed:
        set_tokens(["none", current_token(), LOST])
        return current_token()

    with transaction.atomic(), connection.cursor() as cursor:  # The pooler keeps a transaction on one connection.
        cursor.execute(f"SET tidemark.token = 'latest,{LOST}'")
        return show_token(cursor)

def read_latest(latest):
    tokens = getattr(connection, "tidemark_tokens", None)
    if tokens is None or tokens.driver is not None:
        set_tokens(["none", current_token()], latest)
    if tokens is not None:
        tokens.latest = latest

def has_credentials(request):
    fields = [*request.headers.items(), *parse_qsl(request.META.get("QUERY_STRING", ""))]
    return any(value and CREDENTIAL.search(name) and not NO_LOGIN.search(name) for name, value in fields)

def is_shared(request, response):
    allows = "public|s-maxage=[1-9]" + ("" if "Authorization" in request.headers else "|max-age=[1-9]")
    return (re.match(rf"(?!.*(private|no-store)).*({allows})", response.get("Cache-Control", ""))
            or any(re.search("max-age=[1-9]", response.get(name, "")) for name in FOR_CDN))

def admit(key, now, since):
    """Counts one more cookie for a browser, unless too many were issued after `since`."""
    since = max(since, now - TOKEN_SECONDS * 1000)
    with issued_lock:
        times = issued.pop(key, [])
        has_room = sum(each > since for each in times) < MAX_CONCURRENT
        issued[key] = sorted([*times, now])[-MAX_CONCURRENT:] if has_room else times
        if len(issued) > MAX_BROWSERS:
            del issued[next(iter(issued))]
    return has_room

class TokenCookies:
    """The cookies of one request. The methods return the response's cookies as (name, value, seconds)."""

    def __init__(self, request):
        self.request = request
        self.now = int(time.time() * 1000)
        self.short = {token for name, token in request.COOKIES.items()
                      if TOKEN.fullmatch(token) and name == cookie_name(token) and not NO_TOKEN.match(token)}
        self.tokens = set(self.short)
        self.is_overflowing = cookie_name(OVERFLOW) in request.COOKIES
        self.keys = []
        self.last_time = 0
        self.expired_before = 0  # The writes of expired cookies are older than this time.
        for name, value in request.COOKIES.items():
            if (key := LAST_NAME.fullmatch(name)) and (last := STAMPED.fullmatch(value)):
                self.read_last(key[1], last[1], last[2])
            elif LATE_NAME.fullmatch(name) and TOKEN.fullmatch(value):
                self.expired_before = max(self.expired_before, late_until(value))

    def read_last(self, key, stamp, token):
        written, seconds, kind = STAMP.match(stamp).groups()
        began = int(written) + (TRANSIT_MS if kind == "p" else 0)
        self.keys.append(key)
        self.last_time = max(self.last_time, began)

        self.tokens.add(token)
        is_held = token in self.short and not self.is_overflowing
        if is_held and self.now - int(written) < TRANSIT_MS:
            return

        answered = began + int(seconds or 0) * 1000
        before = (answered if seconds else self.now) + RESPONSE_MS
        if is_held or (answered <= self.now - EXPIRED_MS and not self.is_overflowing):
            evicted_before = 0 if self.now - began < TRANSIT_MS else answered + ARRIVAL_MS
            before = min(before, max(self.now - EXPIRED_MS, evicted_before))
        self.expired_before = max(self.expired_before, before)

    def began(self):
        """When this request began. That is after the request of "last", even if another host's clock is ahead."""
        return self.last_time + 1 if 0 <= self.last_time - self.now < MAX_SKEW_MS else self.now

    def stamp(self):
        seconds = max(0, int(time.time() - self.now / 1000)) + 1
        return f"{self.began()}-" + ((f"{seconds}s" if seconds < 10_000 else "") + secrets.token_hex(4))[:8]

    def issue(self, token, is_new):
        key = token[3:8]
        lasting = [(f"tidemark.last-{key}", f"{self.stamp()}.{token}", LASTING_SECONDS),
                   (cookie_name(FALLBACK), FALLBACK, LASTING_SECONDS)]
        if (is_new and self.is_overflowing) or self.is_burst():
            return [(cookie_name(OVERFLOW), OVERFLOW, TOKEN_SECONDS), *lasting] if is_new else []

        old = [f"tidemark.last-{other}" for other in self.keys if other != key]
        old += [name for other in self.keys if (name := f"tidemark.seen-{other}") in self.request.COOKIES]
        old += map(cookie_name, self.short - {token})
        return [(cookie_name(token), token, TOKEN_SECONDS), *lasting, *((name, "", 0) for name in old[:MAX_REMOVALS])]

    def is_burst(self):
        cookies = tuple(self.request.COOKIES.items())
        agent = self.request.headers.get("User-Agent", "")
        if not cookies and not agent.startswith("Mozilla/"):
            return False

        login = tuple(pair for pair in cookies if not pair[0].startswith("tidemark."))
        browser = hash((login or cookies, agent, self.request.headers.get("X-Forwarded-For")))
        return not admit(browser, self.began(), self.last_time)

class LowPriority(Morsel):
    """Chromium evicts such a cookie before the login's. Python does not know the attribute."""

    def OutputString(self, attrs=None):
        return super().OutputString(attrs) + "; Priority=Low"

def begin(held, expired_before, unsure, may_write):
    """Gives the request's tokens to the connection, and returns the token that stands for them."""
    may_have_written = connection.connection.info.transaction_status != IDLE
    tokens = ["unsure" if unsure else "none", *held]
    set_tokens([*tokens, f"uncertain-before-{expired_before}"] if expired_before else tokens, latest=may_write)
    if not (unsure or expired_before or len(held) > 1):
        return tokens[-1]

    # The proxy shows no token in a transaction that has written. The request's last token then counts as new.
    return "none" if may_have_written else current_token()

class PoolerCheck:
    """
    Finds out, once per process, whether a pooler mixes up the tokens of its clients.

    Process ids would only show that there is a pooler, which is safe in session mode. So a second client sets another token,
    and the first must still have its own. In transaction mode, the second gets the connection that the first has just left, or
    the first moves on to another. Both tokens have "latest", so they harm no client that inherits them.

    If the check fails, that holds for every token which this process sets. A request that may write then gets an uncertain token.
    """

    def __init__(self):
        self.has_passed = False
        self.has_failed = False

    def run(self, db):
        # A transaction keeps its connection in any mode, so it proves nothing.
        if not (self.has_passed or self.has_failed) and db.connection.info.transaction_status == IDLE:
            if self.mixes_tokens(db):
                self.has_failed = True
                logging.getLogger("tidemark").warning(MIXED_TOKENS)
            else:
                self.has_passed = True

    def mixes_tokens(self, db):
        try:
            other = db.Database.connect(**{**db.get_connection_params(), "connect_timeout": POOLER_CHECK_SECONDS})
        except db.Database.OperationalError:  # No room for another connection.
            return False

        with closing(other), db.wrap_database_errors, self.autocommitting(db.connection) as cursor:
            other.autocommit = True
            for _ in range(POOLER_CHECK_ROUNDS):
                cursor.execute("SET tidemark.token = 'latest,none'")
                if not self.sets_token_in_time(db, other):  # The pool is full, and the idle first client keeps its connection.
                    return False
                if show_token(cursor) != "none" or show_token(cursor) != "none":
                    return True
        return False

    @contextmanager
    def autocommitting(self, driver):
        earlier, driver.autocommit = driver.autocommit, True
        try:
            with driver.cursor() as cursor:
                yield cursor
        finally:
            if not driver.closed:
                driver.autocommit = earlier

    def sets_token_in_time(self, db, other):
        with socket.socket(fileno=os.dup(other.fileno())) as line:
            timer = threading.Timer(POOLER_CHECK_SECONDS, line.shutdown, [socket.SHUT_RDWR])
            timer.start()
            try:
                other.cursor().execute(f"SET tidemark.token = 'latest,{LOST}'")
                return True
            except db.Database.OperationalError:
                return False
            finally:
                timer.cancel()

class OtherConnections:
    """
    Notices the use of connections that have no request's tokens: those of another alias, or of another thread.

    Nothing says for which request a thread works. But a write that a request has waited for began during that request.
    """

    def __init__(self):
        self.last_use = None  # A new object after each use.
        create_cursor = DatabaseWrapper.create_cursor

        def create_noticed_cursor(db, *args, **kwargs):
            if not hasattr(db, "tidemark_tokens") and has_default_database(db):
                self.last_use = object()
            return create_cursor(db, *args, **kwargs)

        DatabaseWrapper.create_cursor = create_noticed_cursor

def has_default_database(db):
    return db.vendor == "postgresql" and db.settings_dict["NAME"] == connections.settings["default"]["NAME"]

pooler_check = PoolerCheck()
other_connections = OtherConnections()

@contextmanager
def overriding(target, **attributes):
    """Sets attributes of one object, and restores what it had before."""
    earlier = {name: value for name, value in vars(target).items() if name in attributes}
    vars(target).update(attributes)
    try:
        yield
    finally:
        for name in attributes:
            delattr(target, name)
        vars(target).update(earlier)

class RequestTokens:
    """Sets a request's tokens on each connection that it uses, and collects them before that connection leaves."""

    def __init__(self, held, expired_before, unsure, may_write):
        self.db = connections["default"]
        self.needs = (held, expired_before, unsure)
        self.latest = may_write
        self.driver = None  # The driver's connection that has the tokens now.
        self.before = None  # The token for what the client has sent. Both are None until the first query.
        self.token = None
        self.is_lost = False
        self.other_use = other_connections.last_use
        self.wrote_by_alias = False
        self.lacks_latest = False  # Whether the connection has yet to learn of such a write.

    @contextmanager
    def following(self):
        """Django has no signal for close(), and its execute_wrapper() misses copy() and callproc(), which can write."""
        db = self.db
        create_cursor, close = db.create_cursor, db.close

        def create_cursor_with_tokens(*args, **kwargs):
            if self.driver is not db.connection or (self.lacks_latest and self.driver.info.transaction_status == IDLE):
                self.give()
            return create_cursor(*args, **kwargs)

        def close_without_tokens():
            db.validate_thread_sharing()
            self.leave()
            close()

        with overriding(db, create_cursor=create_cursor_with_tokens, close=close_without_tokens, tidemark_tokens=self,
                        **self.hooks_for_driver()), self.watching_aliases():
            try:
                yield
            finally:
                self.leave()

    @contextmanager
    def watching_aliases(self):
        def note_write(execute, sql, *args):
            if WRITE.search(str(sql)):
                self.lacks_latest |= not self.latest
                self.wrote_by_alias = self.latest = True
            return execute(sql, *args)

        with ExitStack() as stack:
            for db in connections.all():
                if db is not self.db and has_default_database(db):
                    stack.enter_context(db.execute_wrapper(note_write))
            yield

    def hooks_for_driver(self):
        """Code that writes directly on `connection.connection` has called ensure_connection(), or is within atomic()."""
        db = self.db
        ensure_connection, commit = db.ensure_connection, db.commit

        def ensure_connection_with_tokens():
            ensure_connection()
            if self.driver is not db.connection:
                self.give()

        def commit_with_tokens():
            if db.connection not in (None, self.driver) and db.connection.info.transaction_status == IN_TRANSACTION:
                self.give()
            commit()

        # Django calls ensure_connection() in these methods, also for a transaction that stays empty.
        def without_tokens(method):
            return overriding(db, ensure_connection=ensure_connection)(method)

        return dict(ensure_connection=ensure_connection_with_tokens, commit=commit_with_tokens,
                    get_autocommit=without_tokens(db.get_autocommit), set_autocommit=without_tokens(db.set_autocommit))

    def give(self):
        self.leave()
        pooler_check.run(self.db)
        self.driver = self.db.connection
        self.lacks_latest = False
        try:
            if self.token is None:
                self.token = self.before = begin(*self.needs, self.latest)
            else:
                set_tokens(["none", self.token, *([LOST] if self.is_lost else [])], self.latest)
        except BaseException:
            self.driver = None
            raise

    def collect(self):
        """Bypasses Django's cursors, which may reconnect, and would then show the token of another connection."""
        driver, self.driver = self.driver, None
        if driver is None:
            return

        self.is_lost = True
        try:
            with self.db.wrap_database_errors, driver.cursor() as cursor:
                self.token = own_token(cursor)
                self.is_lost = False
                cursor.execute("SET tidemark.token = ''")
        except Error:
            driver.close()  # Its next user must not inherit the token.
            raise

    def leave(self):
        with suppress(Error):
            self.collect()

    def finish(self):
        """Returns the token for the response. Raises if the request has left uncommitted writes."""
        try:
            self.collect()
        except (InterfaceError, OperationalError):
            self.db.close()

        used_others = self.latest and other_connections.last_use is not self.other_use
        wrote_unseen = self.latest and self.token is not None and pooler_check.has_failed
        if self.is_lost or self.wrote_by_alias or used_others or wrote_unseen:
            try:
                self.token = uncertain_token()
            except (InterfaceError, OperationalError) as error:
                logging.getLogger("tidemark").warning("The response's token may lack the request's writes: %s", error)
        return self.token

def hand_over(response, token, is_new, cookies, in_header):
    lines = cookies.issue(token, is_new) if is_new or len(cookies.short) > 1 else []
    if not (lines or is_new or len(in_header) > 1):
        return

    response["Tidemark-Token"] = token
    response["Tidemark-Token-Replaces"] = ",".join(old[-8:] for old in in_header - {token})
    for name, value, seconds in lines:
        if seconds == TOKEN_SECONDS:
            response.cookies[name] = LowPriority()
        response.set_cookie(name, value, max_age=seconds, httponly=True, samesite="Lax", secure=cookies.request.is_secure())
        response.cookies[name]["expires"] = ""  # Max-Age says the same in fewer bytes.

    patch_cache_control(response, private=True)
    for name in FOR_CDN:
        del response[name]

def tidemark_tokens(get_response):
    def middleware(request):
        cookies = TokenCookies(request)
        in_header = set(TOKEN.findall(request.headers.get("Tidemark-Token", "")))
        held = cookies.tokens | in_header
        unsure = has_credentials(request)
        may_write = request.method not in ("GET", "HEAD", "OPTIONS")
        tokens = RequestTokens(held, cookies.expired_before, unsure, may_write)
        with tokens.following():
            response = get_response(request)
            token = tokens.finish()
        if token is None:  # Without a query, the client keeps its tokens.
            return response

        before = tokens.before
        can_wait = token == before or (unsure and not held and not may_write)
        if token != "none" and not (can_wait and is_shared(request, response)):
            hand_over(response, token, token != before, cookies, in_header)
        return response
    return middleware
