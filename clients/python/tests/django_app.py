"""The Django application of the shared scenarios. See clients/scenarios/README.md."""

from django.conf import settings
from django.contrib.auth import SESSION_KEY
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from web_server import serve


def text(content, status=200):
    return HttpResponse(str(content), content_type="text/plain", status=status)


def ready(_):
    return text("ok")


def login(request):
    """Uses the session like `django.contrib.auth.login`, which needs a database."""
    request.session.cycle_key()
    request.session.update({SESSION_KEY: request.GET["user"], "count": 0})
    return text("ok")


def count(request):
    if SESSION_KEY not in request.session:
        return text("", 401)
    request.session["count"] += 1
    return text(request.session["count"])


def user(request):
    if SESSION_KEY not in request.session:
        return text("", 401)
    return text(f"{request.session[SESSION_KEY]} {request.session['count']}")


def logout(request):
    request.session.flush()
    return text("ok")


urlpatterns = [path(view.__name__, view) for view in (ready, login, count, user, logout)]

if __name__ == "__main__":
    settings.configure(
        ALLOWED_HOSTS=["127.0.0.1"],
        # Errors then go to stderr.
        LOGGING_CONFIG=None,
        MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
        ROOT_URLCONF=__name__,
        SECRET_KEY="only for tests",
        SESSION_ENGINE="tenure.django",
        TENURE_SESSION_NAMESPACE="shop",
    )
    serve(get_wsgi_application(), threads=4)
