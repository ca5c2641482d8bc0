package io.tenure.webapp;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;

/** Starts the application. The starter provides all beans for Tenure. */
@SpringBootApplication
public class Main {
    public static void main(String[] arguments) {
        SpringApplication.run(Main.class, "--server.address=127.0.0.1", "--server.port=${PORT}", "--tenure.web-sessions.namespace=shop");
    }
}
