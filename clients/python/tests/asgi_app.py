"""The Starlette application of the shared scenarios. See clients/scenarios/README.md."""

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.responses import PlainTextResponse
from starlette.routing import Route
from web_server import serve

import tenure.aio
from tenure.asgi import SessionMiddleware


def signed_in(request):
    if "user" not in request.session:
        raise HTTPException(401)
    return request.session


async def ready(_):
    return PlainTextResponse("ok")


async def login(request):
    request.session.update(user=request.query_params["user"], count=0)
    return PlainTextResponse("ok")


async def count(request):
    signed_in(request)["count"] += 1
    return PlainTextResponse(str(request.session["count"]))


async def user(request):
    return PlainTextResponse("{user} {count}".format_map(signed_in(request)))


async def logout(request):
    request.session.clear()
    return PlainTextResponse("ok")


if __name__ == "__main__":
    views = ready, login, count, user, logout
    app = Starlette(routes=[Route(f"/{view.__name__}", view, methods=["GET", "POST"]) for view in views])
    app.add_middleware(SessionMiddleware, client=tenure.aio.Client(), namespace="shop", user_in="user")
    serve(app, worker_class="asgi")
