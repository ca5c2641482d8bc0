"""A program with a client at module level. It uses the client before a server forks its workers."""

import os
import time

import tenure
from tenure import config
from tenure.web_sessions import WebSessions

client = tenure.Client(timeout=60)
settings = config.follow(client, "shop")
sessions = WebSessions(client, namespace="shop")
sessions.create("parent")
parent = client.lock("parent", ttl=int(os.environ.get("PARENT_TTL", 600)))
client.put("parent-pid", str(os.getpid()))


def order():
    """Counts an order. If two calls overlap, the count falls behind the version of its key."""
    with client.lock("orders", ttl=60):
        count = client.get("count")
        time.sleep(0.005)
        client.put("count", str(int(count.value) + 1 if count else 1))
    sessions.create("worker")
    client.put(f"workers/{os.getpid()}", settings.latest()["greeting"])


def wait():
    with client.lock("busy", ttl=60):
        pass


def application(environ, start_response):
    {"/order": order, "/wait": wait}[environ["PATH_INFO"]]()
    start_response("200 OK", [("Content-Length", "0")])
    return []
