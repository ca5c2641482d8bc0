"""The shop under Locust, which patches the standard library with gevent."""

import locust
import shop


class Customer(locust.User):
    @locust.task
    def order(self):
        shop.order()
