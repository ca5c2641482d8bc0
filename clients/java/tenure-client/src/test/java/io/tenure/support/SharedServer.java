package io.tenure.support;

import static io.tenure.support.Waiting.TIMEOUT;

import io.tenure.Tenure;
import io.tenure.TenureBuilder;
import io.tenure.testing.TenureServer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.TestInstance;

/** A server and two clients that all tests of a class share. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
public abstract class SharedServer {
    protected TenureServer server;
    protected Tenure tenure;
    protected Tenure other;

    @BeforeAll
    protected final void startServer() {
        server = TenureServer.start();
        tenure = builder(server).build();
        other = builder(server).build();
    }

    @AfterAll
    protected final void stopServer() {
        tenure.close();
        other.close();
        server.close();
    }

    protected static TenureBuilder builder(TenureServer target) {
        return Tenure.builder().endpoints(target.endpoint()).requestTimeout(TIMEOUT);
    }
}
