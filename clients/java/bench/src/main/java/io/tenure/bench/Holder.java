package io.tenure.bench;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.tenure.bench.Client.Mutex;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.management.ManagementFactory;
import java.util.ArrayDeque;
import java.util.Deque;

/** A JVM that only holds locks. {@code hold COUNT} prints the count when it is reached. {@code idle MILLIS} prints threads and CPU. */
public final class Holder {
    private final int threadCountBefore = threadCount();
    private final Deque<Mutex> held = new ArrayDeque<>();
    private final Client client;

    private Holder(Library library, String address) {
        client = library.connect(address);
    }

    /** The arguments are the library and the address of its server. */
    public static void main(String[] arguments) throws Exception {
        Processes.exitOnErrors();
        Holder holder = new Holder(Library.valueOf(arguments[0]), arguments[1]);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            int number = Integer.parseInt(line.substring(line.indexOf(' ') + 1));
            if (line.startsWith("hold")) {
                holder.hold(number);
            } else {
                holder.idle(number);
            }
        }
        System.exit(0);
    }

    private void hold(int count) throws Exception {
        while (held.size() < count) {
            Mutex mutex = client.locks().apply("held-" + held.size());
            mutex.lock().run();
            held.push(mutex);
        }
        while (held.size() > count) {
            held.pop().unlock().run();
        }
        System.out.println(held.size());
    }

    private void idle(int millis) throws InterruptedException {
        long cpuBefore = cpuNanos();
        long started = System.nanoTime();
        Thread.sleep(millis);
        double percent = 100.0 * (cpuNanos() - cpuBefore) / (System.nanoTime() - started);
        System.out.println(threadCount() - threadCountBefore);
        System.out.println(percent);
    }

    private static int threadCount() {
        return ManagementFactory.getThreadMXBean().getThreadCount();
    }

    private static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }
}
