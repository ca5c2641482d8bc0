package io.tenure.shop;

import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** Shows an item of the imported configuration set. */
@RestController
class Banner {
    private final Environment environment;

    Banner(Environment environment) {
        this.environment = environment;
    }

    @GetMapping(path = "/banner", produces = "text/plain")
    String text() {
        return environment.getProperty("shop.banner", "");
    }
}
