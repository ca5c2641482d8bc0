package io.tenure.driver;

import io.tenure.ClosedException;
import io.tenure.LeaseLostException;
import io.tenure.LeaseSpec;
import io.tenure.Tenure;
import io.tenure.UnavailableException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/** Runs the command {@code lead}: a leader loop whose work continues for a while after it is told to stop. */
final class LeaderLoop implements Runnable {
    private final Tenure tenure;
    private final Command command;

    LeaderLoop(Tenure tenure, Command command) {
        this.tenure = tenure;
        this.command = command;
    }

    @Override
    public void run() {
        while (true) {
            try {
                tenure.grant(LeaseSpec.ttl(command.millis("ttl_ms"))).election(command.name()).lead("java", _ -> work());
                return;
            } catch (LeaseLostException | UnavailableException e) {
                // The loop has its own lease, to get the TTL of the command. So it must replace that lease itself.
            } catch (ClosedException | InterruptedException e) {
                return;
            }
        }
    }

    private void work() {
        report("leading");
        while (!Thread.interrupted()) {
            LockSupport.park();
        }
        report("stopping");
        // Unlike a sleep, this ignores further interrupts.
        new CompletableFuture<Boolean>().completeOnTimeout(true, command.millis("linger_ms").toMillis(), TimeUnit.MILLISECONDS).join();
        report("stopped");
    }

    private void report(String kind) {
        new Event(kind).with("name", command.name()).with("at_ns", BootClock.nanos()).print();
    }
}
