// A Spring Boot application that knows nothing of Tenure. The tests start it under several names.
package tenure;

import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.cloud.client.loadbalancer.LoadBalanced;
import org.springframework.cloud.context.config.annotation.RefreshScope;
import org.springframework.cloud.endpoint.event.RefreshEvent;
import org.springframework.context.annotation.Bean;
import org.springframework.context.event.EventListener;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;

@SpringBootApplication
@EnableConfigurationProperties(Application.Store.class)
public class Application {
  public static void main(String[] args) {
    SpringApplication.run(Application.class, args);
  }

  @Bean
  @LoadBalanced
  RestClient.Builder clients() {
    return RestClient.builder();
  }

  @ConfigurationProperties("store")
  record Store(Database database, List<String> hosts, List<String> colors, List<Server> servers) {
    record Database(String user, String password) {}

    record Server(String name, int port, List<String> tags) {}
  }

  @RestController
  static class Details {
    private final AtomicInteger refreshes = new AtomicInteger();
    private final Store store;

    Details(Store store) {
      this.store = store;
    }

    @GetMapping("/store")
    Store store() {
      return store;
    }

    @EventListener(RefreshEvent.class)
    void countRefresh() {
      refreshes.incrementAndGet();
    }

    @GetMapping("/refreshes")
    int refreshes() {
      return refreshes.get();
    }
  }

  @RestController
  @RefreshScope
  static class Pages {
    private final RestClient client;
    private final String greeting;

    Pages(
        @LoadBalanced RestClient.Builder clients,
        @Value("${spring.application.name}: ${greeting.text}") String greeting) {
      this.client = clients.build();
      this.greeting = greeting;
    }

    @GetMapping("/greeting")
    String greeting() {
      return greeting;
    }

    @GetMapping("/call/{service}")
    String call(@PathVariable String service) {
      return client.get().uri("http://{service}/greeting", service).retrieve().body(String.class);
    }
  }
}
