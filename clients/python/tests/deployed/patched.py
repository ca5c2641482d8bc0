"""Makes the process look patched by gevent. The installed gevent is compiled for another Python than that of uWSGI."""

import importlib
import sys
from unittest import mock

sys.modules["gevent"] = mock.Mock()
sys.modules["gevent"].getcurrent = sys.modules["gevent"].get_hub
sys.modules["gevent.monkey"] = mock.Mock(
    get_original=lambda module, name: getattr(importlib.import_module(module), name)
)
