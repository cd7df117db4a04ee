"""Settings shared by all deployments. They read these environment variables.

``PAXOS_BANK_DATA``
    data folder of the bank (default ``var`` next to manage.py).
``PAXOS_BANK_TOPOLOGY``
    topology file; default: the data folder's ``nodes.yaml`` if it exists, else ``config/nodes.yaml``.
``PAXOS_BANK_SECRET``
    secret that the nodes and the site share; default: the data folder's file ``secret``.
``PAXOS_BANK_TOKEN``
    admin token for browsers and scripts; default: the data folder's file ``token``.
``PAXOS_BANK_HOSTS``
    host names the site answers to, separated by commas; default: the loopback names.
    The command ``runbank`` always adds the loopback names to this list.
``PAXOS_BANK_ORIGINS``
    origins that forms and websockets may come from, such as ``https://bank.example:8443``, separated by
    commas; needed only behind a proxy that does not pass on the ``Host`` header unchanged.
``PAXOS_BANK_PREFIX``
    path under which a proxy serves the site, such as ``/bank``; default: none.
``PAXOS_BANK_SNIPPET_ORIGIN``
    origin in the commands that pages offer for copying, such as ``http://127.0.0.1:8000``; needed only
    behind a proxy that has a sign-in of its own. Default: the origin of the page.
``PAXOS_BANK_TLS``
    folder of the certificates, if the site itself serves HTTPS. The command ``site`` sets it.
``PAXOS_BANK_SEPARATE_NODES``
    not empty if the nodes run without the site's supervisor. The command ``site`` sets it.
``PAXOS_BANK_DJANGO_SECRET``
    key that signs cookies; default: the data folder's file ``django-secret``.
``PAXOS_BANK_AMBIENT``
    whether the site sends background transfers: ``on``, ``off`` or ``fresh``. With ``fresh``, which
    ``runbank`` sets, they are on until a user turns them off. If the variable is unset, they are off
    until a user turns them on.
"""

import hashlib
import os
import re
from pathlib import Path
from urllib.parse import unquote

from django.core.exceptions import ImproperlyConfigured
from django.utils.csp import CSP

from bankweb.settings.prefix import parse_prefix
from consensus import project
from consensus.protocol.topology_hosts import SEPARATE_NODES_VARIABLE
from consensus.supervisor.folder import DataFolder, FolderError

BASE_DIR = project.folder()


def _secret(file_name: str, env_variable: str) -> str:
    return os.environ.get(env_variable, "") or DataFolder(BANK_DATA).secret(file_name)


def _origin(env_variable: str, text: str) -> str:
    origin = text.removesuffix("/")
    if text and not re.fullmatch(r"https?://[^/]+", origin):
        raise ImproperlyConfigured(
            f"{env_variable}: {origin!r} must start with a scheme and have no path, "
            "as in https://bank.example:8443"
        )
    return origin


# --- the bank ------------------------------------------------------------------------------------

BANK_DATA = Path(os.environ.get("PAXOS_BANK_DATA") or BASE_DIR / "var").resolve()
try:
    DataFolder(BANK_DATA).make()
except FolderError as error:
    raise ImproperlyConfigured(str(error)) from error
BANK_TOPOLOGY = os.environ.get("PAXOS_BANK_TOPOLOGY", "")
BANK_SECRET = _secret("secret", "PAXOS_BANK_SECRET")
BANK_TOKEN = _secret("token", "PAXOS_BANK_TOKEN")
BANK_TLS = os.environ.get("PAXOS_BANK_TLS", "")
BANK_SEPARATE_NODES = bool(os.environ.get(SEPARATE_NODES_VARIABLE))
try:
    BANK_PREFIX = parse_prefix(os.environ.get("PAXOS_BANK_PREFIX", ""))
except ValueError as error:
    raise ImproperlyConfigured(f"PAXOS_BANK_PREFIX: {error}") from None
BANK_SNIPPET_ORIGIN = _origin("PAXOS_BANK_SNIPPET_ORIGIN", os.environ.get("PAXOS_BANK_SNIPPET_ORIGIN", ""))
BANK_ACTOR = "local"
"""The user name for anyone who signs in with the admin token, ``BANK_TOKEN``."""

BODY_BYTES_MAX = 4 << 20
"""The size limit of a request body. A larger body is refused with 413."""
UPLOAD_BYTES_MAX = 192 << 20
"""The size limit of an upload, which is spooled to disk.

It leaves room for the largest recording that the site makes automatically, which has 160 MiB.
"""
UPLOAD_PATHS = ("/api/recordings/", "/recordings/upload/", "/books/")
"""The paths for which ``UPLOAD_BYTES_MAX`` applies instead of ``BODY_BYTES_MAX``."""
PAYING_PATHS = ("/api/transactions/", "/api/transactions/batch/", "/api/transactions/bulk/", "/api/accounts/")
"""The REST paths at which a POST runs a transaction.

Every error response to such a POST has the field ``retry``, even if the request never reached its view.
"""
KEY_HOURS = 24
KEPT_KEYS_MAX = 5_000_000
KEPT_REFERENCES_MAX = 1_000_000
KEPT_TRANSACTIONS_MAX = 20_000
"""How many transactions the site's database keeps. The oldest are deleted first.

The limit applies separately to those from web forms and those from the REST API.
"""
KEPT_BATCHES_MAX = 200
"""How many REST batches without an Idempotency-Key the site's database keeps."""
AUDIT_ROWS_MAX = 100_000
BANK_AMBIENT = os.environ.get("PAXOS_BANK_AMBIENT", "")
if BANK_AMBIENT not in ("", "on", "off", "fresh"):
    raise ImproperlyConfigured(f"PAXOS_BANK_AMBIENT: must be on, off or fresh, not {BANK_AMBIENT!r:.20}")

# --- Django --------------------------------------------------------------------------------------

SECRET_KEY = _secret("django-secret", "PAXOS_BANK_DJANGO_SECRET")
DEBUG = False
CHECK_DEPLOYMENT = False
"""Whether the site starts only if ``manage.py check --deploy`` reports no problem."""
ALLOWED_HOSTS = os.environ.get("PAXOS_BANK_HOSTS", "localhost,127.0.0.1,[::1]").split(",")
FORCE_SCRIPT_NAME = unquote(BANK_PREFIX) or None
ROOT_URLCONF = "bankweb.urls"
ASGI_APPLICATION = "bankweb.asgi.application"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
USE_I18N = False
USE_TZ = True
TIME_ZONE = "UTC"
FORM_RENDERER = "django.forms.renderers.DjangoTemplates"

INSTALLED_APPS = [
    "django.contrib.admin",
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.sessions",
    "django.contrib.messages",
    "django.contrib.staticfiles",
    "channels",
    "rest_framework",
    "knox",
    "drf_spectacular",
    "django_htmx",
    "bankweb.identity",
    "bankweb.cli",
    "bankweb.ledger",
    "bankweb.benchmarks",
    "bankweb.testsets",
    "bankweb.redistribution",
    "bankweb.observatory",
    "bankweb.lab",
]

# All of these run on the event loop without switching threads (bankweb/middleware.py says why).
MIDDLEWARE = [
    "bankweb.middleware.SecureHeaders",
    "bankweb.middleware.StaticFiles",
    "bankweb.middleware.ContentSecurityPolicy",
    "bankweb.middleware.Compression",
    "bankweb.middleware.Sessions",
    "bankweb.middleware.Common",
    "bankweb.middleware.Authentication",
    "bankweb.identity.gate.Gate",
    "bankweb.middleware.Csrf",
    "bankweb.middleware.Messages",
    "bankweb.identity.repeats.Repeats",
    "django_htmx.middleware.HtmxMiddleware",
]
TOKEN_MIDDLEWARE = [
    "bankweb.middleware.SecureHeaders",
    "bankweb.middleware.Compression",
    "bankweb.middleware.Common",
    "bankweb.identity.gate.Gate",
]
"""The part of ``MIDDLEWARE`` that a REST request with a token passes through."""

SECURE_CSP = {
    "default-src": [CSP.SELF],
    "script-src": [CSP.SELF, CSP.NONCE],
    "img-src": [CSP.SELF, "data:"],
    "object-src": [CSP.NONE],
    "base-uri": [CSP.NONE],
    "form-action": [CSP.SELF],
    "frame-ancestors": [CSP.NONE],
}

TEMPLATES = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "DIRS": [BASE_DIR / "templates"],
        "APP_DIRS": True,
        "OPTIONS": {
            "context_processors": [
                "django.template.context_processors.csp",
                "django.template.context_processors.request",
                "django.contrib.auth.context_processors.auth",
                "django.contrib.messages.context_processors.messages",
                "bankweb.observatory.context.shell",
                "bankweb.ledger.paying.lost_key_views.context",
            ],
        },
    }
]

WHITENOISE_STATIC_PREFIX = "/static/"
STATIC_URL = BANK_PREFIX + WHITENOISE_STATIC_PREFIX
WHITENOISE_ALLOW_ALL_ORIGINS = False
WHITENOISE_USE_FINDERS = True
STATICFILES_DIRS = [BASE_DIR / "static"]

# --- who may do what -----------------------------------------------------------------------------

AUTHENTICATION_BACKENDS = ["django.contrib.auth.backends.ModelBackend"]
AUTH_PASSWORD_VALIDATORS = [
    {"NAME": f"django.contrib.auth.password_validation.{name}Validator"}
    for name in ("UserAttributeSimilarity", "MinimumLength", "CommonPassword", "NumericPassword")
]
LOGIN_URL = "sign-in"
KNOX_TOKEN_MODEL = "identity.PersonalToken"
REST_KNOX = {"TOKEN_MODEL": KNOX_TOKEN_MODEL, "TOKEN_PREFIX": "person-"}
LOGIN_REDIRECT_URL = "cluster"

# Browsers share cookies between the ports of a host. If two local banks used the same cookie name,
# signing in to one would sign the user out of the other. A cookie that is left from a shorter prefix
# would hide the new one in the same way.
_COOKIE_SUFFIX = hashlib.sha256(os.fsencode(f"{BANK_DATA}{BANK_PREFIX}")).hexdigest()[:8]
SESSION_COOKIE_PATH = CSRF_COOKIE_PATH = f"{BANK_PREFIX}/"
SESSION_COOKIE_NAME = f"bank_session_{_COOKIE_SUFFIX}"
SESSION_COOKIE_AGE = 14 * 24 * 3600
SESSION_COOKIE_HTTPONLY = True
SESSION_COOKIE_SAMESITE = "Lax"
CSRF_COOKIE_NAME = f"bank_csrf_{_COOKIE_SUFFIX}"
CSRF_COOKIE_SAMESITE = "Lax"
CSRF_COOKIE_HTTPONLY = True
ANSWER_COOKIE_NAME = f"bank_answer_{_COOKIE_SUFFIX}"
SESSION_COOKIE_SECURE = CSRF_COOKIE_SECURE = bool(BANK_TLS)
# Safe without a proxy too: a client that sends this header changes only its own cookies and links.
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
CSRF_TRUSTED_ORIGINS = [
    _origin("PAXOS_BANK_ORIGINS", text)
    for text in os.environ.get("PAXOS_BANK_ORIGINS", "").replace(",", " ").split()
]
CSRF_FAILURE_VIEW = "bankweb.errors.csrf_failure"
MESSAGE_STORAGE = "django.contrib.messages.storage.cookie.CookieStorage"

DATA_UPLOAD_MAX_MEMORY_SIZE = BODY_BYTES_MAX
FILE_UPLOAD_MAX_MEMORY_SIZE = BODY_BYTES_MAX

# --- REST ----------------------------------------------------------------------------------------

# These only shape the OpenAPI document. Requests pass through bankweb.rest.views instead.
REST_FRAMEWORK = {
    "DEFAULT_AUTHENTICATION_CLASSES": ["bankweb.identity.authentication.BankAuthentication"],
    "DEFAULT_PERMISSION_CLASSES": ["rest_framework.permissions.IsAuthenticated"],
    "DEFAULT_PARSER_CLASSES": ["rest_framework.parsers.JSONParser"],
    "DEFAULT_RENDERER_CLASSES": ["rest_framework.renderers.JSONRenderer"],
    "DEFAULT_SCHEMA_CLASS": "bankweb.rest.schema.BankSchema",
    "URL_FORMAT_OVERRIDE": None,
}

SPECTACULAR_SETTINGS = {
    "TITLE": "Paxos Bank",
    "DESCRIPTION": (
        "A bank whose accounts are sharded over Paxos clusters. Errors are RFC 9457 problem documents "
        "(`application/problem+json`) that name the field. "
        "Sign in with `Authorization: Bearer <token>`, or `Token <token>`."
    ),
    "VERSION": "1",
    "SERVERS": [{"url": BANK_PREFIX}] if BANK_PREFIX else [],
    "POSTPROCESSING_HOOKS": ["bankweb.rest.schema.mark_required_bodies"],
    "TAGS": [
        {"name": name, "description": description, "x-chapter": chapter}
        for chapter, subjects in {
            "Move money": {
                "transactions": "Send one transfer or many, and follow them",
                "accounts": "Read balances, also replica by replica",
                "audit": "Check that the money adds up",
                "ambient": "Switch the background traffic",
            },
            "Break and heal": {
                "nodes": "Look into a node, fail it, and bring it back",
                "clusters": "See who leads each cluster",
                "links": "Cut or slow the way between two nodes",
                "faults": "List the faults, and heal everything",
            },
            "Place accounts": {
                "redistributions": "Plan where accounts belong, and move them",
                "shard-map": "See which cluster owns which accounts",
                "map": "Fetch what the map draws",
                "partitions": "Divide a graph of your own",
            },
            "Measure and test": {
                "benchmarks": "Measure throughput and latency",
                "verdicts": "Break a bank, and check every answer",
                "testsets": "Run the course's sets, or your own",
                "scenarios": "Run a lesson on real processes",
            },
            "Watch and operate": {
                "recordings": "Save and fetch what happened",
                "performance": "Read the present rate and latency",
                "access-stats": "See the traffic of the last minutes",
                "views": "List the changes of leader",
                "experiments": "See what runs, and what waits",
                "metrics": "Feed a monitoring system",
                "health": "Ask whether the bank is up",
                "names.csv": "Match a file's names to account numbers",
                "lost-keys": "Notice lost idempotency keys, and accept their loss",
                "reset": "Start the bank anew",
            },
        }.items()
        for name, description in subjects.items()
    ],
    "COMPONENT_SPLIT_REQUEST": True,
    "ENUM_GENERATE_CHOICE_DESCRIPTION": False,
}

LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "formatters": {"line": {"format": "{asctime} {levelname} {name}: {message}", "style": "{"}},
    "handlers": {"stderr": {"class": "logging.StreamHandler", "formatter": "line"}},
    "root": {"handlers": ["stderr"], "level": "WARNING"},
    "loggers": {
        "bankweb": {"level": "INFO"},
        # 4xx responses are not errors of the site, so only server errors are logged.
        "django.request": {"level": "ERROR"},
        "django.channels.server": {"level": "WARNING"},
    },
}
