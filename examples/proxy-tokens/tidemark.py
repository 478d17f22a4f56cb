# Django middleware that carries tokens to Tidemark's proxy. See docs/recipes/proxy-tokens.md.
import re
from urllib.parse import parse_qsl

from django.db import ProgrammingError, connection
from django.utils.cache import patch_cache_control

TOKEN = re.compile(r"[\w-]{8,256}", re.ASCII)
CREDENTIAL = re.compile(r"(?i)auth(?!or(?!i[sz]))|token(?!s)|key(?!s|word)|secret|passw|credential|signature|session|bearer|jwt"
                        r"|(forwarded|remote)-(user|email)$|-user-?(id|info)$|-oidc-|client-principal")
NO_LOGIN = re.compile(r"(?i)^(sec|tidemark|x-vercel)-|[cx]srf|captcha|idempoten|(\b|_)(next|prev|(next|prev)?page"
                      r"|pagination|continuation|cursor|sync|start|sort|cache)[-_]?(token|key)")
FOR_CDN = ["CDN-Cache-Control", "Surrogate-Control"]

def cookie_name(token):
    return "tidemark." + token[-8:]

def set_tokens(tokens, latest=False):
    with connection.cursor() as cursor:
        cursor.execute("SET tidemark.token = %s", [",".join(["latest", *tokens] if latest else tokens)])

def current_token():
    with connection.cursor() as cursor:
        try:
            cursor.execute("SHOW tidemark.token")
        except ProgrammingError:  # A new connection to plain PostgreSQL.
            return "none"
        token = cursor.fetchone()[0]
    return token if TOKEN.fullmatch(token) else "none"  # Plain PostgreSQL repeats the SET.

def read_latest(latest):
    set_tokens(["none", current_token()], latest)

def has_credentials(request):
    fields = [*request.headers.items(), *parse_qsl(request.META.get("QUERY_STRING", ""))]
    return any(value and CREDENTIAL.search(name) and not NO_LOGIN.search(name) for name, value in fields)

def is_shared(response):
    return (re.match(r"(?!.*(private|no-store)).*(public|s-maxage=[1-9])", response.get("Cache-Control", ""))
            or any(re.search("max-age=[1-9]", response.get(name, "")) for name in FOR_CDN))

def tidemark_tokens(get_response):
    def middleware(request):
        cookies = {token for name, token in request.COOKIES.items()
                   if TOKEN.fullmatch(token) and name == cookie_name(token)}
        held = cookies | set(TOKEN.findall(request.headers.get("Tidemark-Token", "")))
        unsure = has_credentials(request)
        may_write = request.method not in ("GET", "HEAD", "OPTIONS")
        set_tokens(["unsure" if unsure else "none", *held], latest=may_write)
        try:
            before = current_token() if unsure or len(held) > 1 else None
            response = get_response(request)
            token = current_token()
        finally:
            set_tokens([])
        can_wait = token == before or (unsure and not held and not may_write)
        if token != "none" and held != {token} and not (can_wait and is_shared(response)):
            response["Tidemark-Token"] = token
            response["Tidemark-Token-Replaces"] = ",".join(old[-8:] for old in held - {token})
            response.set_cookie(cookie_name(token), token, max_age=400 * 86400,
                                httponly=True, samesite="Lax", secure=request.is_secure())
            for old in cookies - {token}:
                response.delete_cookie(cookie_name(old))
            patch_cache_control(response, private=True)
            for name in FOR_CDN:
                del response[name]
        return response
    return middleware
