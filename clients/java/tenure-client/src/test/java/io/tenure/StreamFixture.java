package io.tenure;

import io.tenure.support.Proxy;
import io.tenure.support.StreamFaults;
import org.junit.jupiter.api.BeforeEach;

/** Adds faults of single streams to the proxy. */
abstract class StreamFixture extends ServerFixture {
    StreamFaults faults;

    @BeforeEach
    void connectWithFaults() {
        tenure.close();
        proxy.close();
        proxy = Proxy.to(server.endpoint());
        faults = new StreamFaults(proxy);
        tenure = client(settings());
        tenure.ping();
    }
}
