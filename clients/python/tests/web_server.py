"""Serves an application of the shared scenarios with gunicorn. See clients/scenarios/README.md."""

import os

from gunicorn.app.base import BaseApplication


def serve(application, **options):
    class Server(BaseApplication):
        def load_config(self):
            fixed = {"bind": f"127.0.0.1:{os.environ['PORT']}", "timeout": 0, "control_socket_disable": True}
            for name, value in (fixed | options).items():
                self.cfg.set(name, value)

        def load(self):
            return application

    Server().run()
