"""A news site with Django's admin, behind a proxy that terminates TLS.

A build is named for its Django version. From 4.0 on, Django compares a form's `Origin` with its own plain HTTP origin,
and refuses every login. Builds that end in `-trusted` have the setting that fixes this.
"""

import os
import sys

import waitress
from django.conf import settings
from django.contrib.auth import get_user_model, user_logged_in
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application

build, port = sys.argv[1:]

settings.configure(
    SECRET_KEY="for-tests-only",
    ALLOWED_HOSTS=["127.0.0.1"],
    CSRF_TRUSTED_ORIGINS=[os.environ["ORIGIN"]] if build.endswith("-trusted") else [],
    ROOT_URLCONF="urls",
    STATIC_URL="/static/",
    USE_TZ=True,
    TIME_ZONE="UTC",
    SESSION_ENGINE="django.contrib.sessions.backends.signed_cookies",
    # Both slots share the database.
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "news.db"}},
    # The default hasher would take most of the benchmark's CPU.
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    INSTALLED_APPS=[f"django.contrib.{app}" for app in ("admin", "auth", "contenttypes", "sessions", "messages")],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.common.CommonMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
        "django.contrib.messages.middleware.MessageMiddleware",
    ],
    TEMPLATES=[
        {
            "BACKEND": "django.template.backends.django.DjangoTemplates",
            "APP_DIRS": True,
            "OPTIONS": {
                "context_processors": [
                    "django.template.context_processors.request",
                    "django.contrib.auth.context_processors.auth",
                    "django.contrib.messages.context_processors.messages",
                ]
            },
        }
    ],
)
application = get_wsgi_application()
# Logins that write would queue for SQLite's lock while the disk is busy.
user_logged_in.disconnect(dispatch_uid="update_last_login")
call_command("migrate", verbosity=0, skip_checks=False)
users = get_user_model().objects
if not users.exists():
    users.create_superuser("editor", password="for-tests-only")
# After a stall, Envoy can hold more idle connections than the default limit of 100, and new ones would hang.
waitress.serve(application, host="127.0.0.1", port=int(port), channel_timeout=3600, connection_limit=900)
