"""The shop as tasks for Celery. The broker is in the memory of the worker, which therefore sends the tasks itself."""

import os
import time

import shop
from celery import Celery, signals

app = Celery(broker="memory://")
app.conf.update(broker_transport_options={"polling_interval": 0.02}, worker_prefetch_multiplier=100)
order = app.task(shop.order)


@app.task
def overrun(name):
    """Reaches its time limit while it holds a lock or waits for it."""
    try:
        with shop.client.lock(name, ttl=60):
            time.sleep(600)
    except BaseException as error:
        shop.client.put(f"overruns/{name}", type(error).__name__)


@signals.worker_ready.connect
def send_tasks(**_):
    for _ in range(12):
        order.delay()
    for name in "busy", "free":
        overrun.apply_async([name], **{os.environ["LIMIT"]: 1})
