package io.tenure.bench;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/** Measures what held locks cost a client. Each library has a {@link Holder} of its own, and all are measured at the same time. */
final class Footprints {
    private record Child(Library system, Process process) {
        void send(String line) throws IOException {
            process.outputWriter(UTF_8).append(line).append('\n').flush();
        }

        double receive() throws IOException {
            String line = process.inputReader(UTF_8).readLine();
            if (line == null) {
                throw new IOException("the holder for " + system.title() + " has failed");
            }
            return Double.parseDouble(line);
        }
    }

    private Footprints() {}

    static void measure(Duration time, Map<Library, String> addresses, Table table) throws IOException, InterruptedException {
        List<Child> children = new ArrayList<>();
        for (Map.Entry<Library, String> entry : addresses.entrySet()) {
            ProcessBuilder holder = Processes.java(Holder.class, entry.getKey().name(), entry.getValue());
            children.add(new Child(entry.getKey(), holder.redirectError(ProcessBuilder.Redirect.INHERIT).start()));
        }
        for (int count : List.of(1, 10_000)) {
            String title = String.format(Locale.ROOT, "%,d held", count);
            System.err.println(title);
            hold(children, count);
            // The JIT compiler still works on the code for acquisitions.
            Thread.sleep(time.toMillis() / 2);
            for (Child child : children) {
                child.send("idle " + time.toMillis());
            }
            for (Child child : children) {
                table.add(title + ": threads", Table.WHOLE, child.system(), child.receive());
                table.add(title + ": % of a core", Table.FRACTION, child.system(), child.receive());
            }
        }
        // The release of a lost lock fails.
        hold(children, 0);
        children.forEach(child -> child.process().destroy());
    }

    private static void hold(List<Child> children, int count) throws IOException {
        for (Child child : children) {
            child.send("hold " + count);
        }
        for (Child child : children) {
            child.receive();
        }
    }
}
