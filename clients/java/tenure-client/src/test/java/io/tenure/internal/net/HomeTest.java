package io.tenure.internal.net;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.support.Proxy;
import io.tenure.testing.TenureServer;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

class HomeTest {
    @Test
    void aClientMovesOnlyToAMemberOfItsOwnCluster() throws Exception {
        Loop loop = new Loop();
        try (TenureServer server = TenureServer.start(); TenureServer foreign = TenureServer.start("--initial-cluster-token=other");
                Proxy second = Proxy.to(server.endpoint())) {
            String endpoints = String.join(",", server.endpoint(), second.endpoint(), foreign.endpoint());
            Members members = new Members(loop, new Login("", ""), Endpoint.parseAll(endpoints, new Tls.Sources()));
            Home home = new Home(members, Futures::done);

            eventually(() -> assertThat(moveTo(1, loop, home, members)).isEqualTo(1));
            assertThat(moveTo(2, loop, home, members)).isEqualTo(1);
        } finally {
            loop.close(0, () -> {});
        }
    }

    /** Returns the index of the member that the client uses afterwards. */
    private static int moveTo(int index, Loop loop, Home home, Members members) throws Exception {
        CompletableFuture<Integer> current =
                loop.submit(() -> home.moveTo(members.all.get(index)).handle((moved, error) -> members.all.indexOf(members.current())));
        return resultOf(current);
    }
}
