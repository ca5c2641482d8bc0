// A Spring Boot application that knows nothing of Tenure. The tests start it under several names.
package tenure;

import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.loadbalancer.LoadBalanced;
import org.springframework.cloud.context.config.annotation.RefreshScope;
import org.springframework.context.annotation.Bean;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;

@SpringBootApplication
public class Application {
  public static void main(String[] args) {
    SpringApplication.run(Application.class, args);
  }

  @Bean
  @LoadBalanced
  RestClient.Builder clients() {
    return RestClient.builder();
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
