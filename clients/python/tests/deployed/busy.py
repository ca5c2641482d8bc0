"""A program whose client is busy while uWSGI forks. Each new worker writes a key."""

import os
import threading

import uwsgi

import tenure

client = tenure.Client(timeout=60)
client.get("enough")
# Each client has its own thread.
tenure.Client(timeout=60).get("enough")


def read():
    while not client.get("enough"):
        pass


def application(environ, start_response):
    raise AssertionError("the test sends no requests")


uwsgi.post_fork_hook = lambda: client.put(f"workers/{os.getpid()}", str(uwsgi.worker_id()))
for _ in range(4):
    threading.Thread(target=read, daemon=True).start()
