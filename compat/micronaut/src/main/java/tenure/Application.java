// A Micronaut application that knows nothing of Tenure. The tests start it under several names.
package tenure;

import io.micronaut.context.annotation.ConfigurationProperties;
import io.micronaut.context.annotation.Value;
import io.micronaut.core.annotation.Introspected;
import io.micronaut.core.annotation.Nullable;
import io.micronaut.http.annotation.Controller;
import io.micronaut.http.annotation.Get;
import io.micronaut.http.client.annotation.Client;
import io.micronaut.runtime.Micronaut;
import io.micronaut.runtime.context.scope.Refreshable;
import java.util.List;
import java.util.concurrent.CompletableFuture;

public class Application {
  public static void main(String[] args) {
    Micronaut.run(Application.class, args);
  }

  @ConfigurationProperties("store")
  record Store(
      @Nullable Database database,
      @Nullable List<String> hosts,
      @Nullable List<String> colors,
      @Nullable List<Server> servers) {
    @ConfigurationProperties("database")
    record Database(@Nullable String user, @Nullable String password) {}

    @Introspected
    record Server(String name, int port, List<String> tags) {}
  }

  @Client("billing")
  interface Billing {
    @Get("/greeting")
    CompletableFuture<String> greeting();
  }

  @Controller
  @Refreshable
  static class Pages {
    @Value("${micronaut.application.name}: ${greeting.text}")
    String greeting;

    @Get("/greeting")
    String greeting() {
      return greeting;
    }
  }

  @Controller
  record Details(Store store, Billing billing) {
    @Get("/store")
    Store settings() {
      return store;
    }

    @Get("/call/billing")
    CompletableFuture<String> call() {
      return billing.greeting();
    }
  }
}
