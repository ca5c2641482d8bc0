package io.tenure.bench;

import io.tenure.bench.Client.Mutex;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Measures how often a lock is acquired. The libraries take turns, so that a slow phase of the machine affects them all. */
final class Rates {
    private final Options options;
    private final Map<Library, String> addresses;
    private final Table table;
    private final ExecutorService threads = Executors.newCachedThreadPool();

    private record Team(Library system, List<Client> clients, List<Mutex> contenders) {}

    Rates(Options options, Map<Library, String> addresses, Table table) {
        this.options = options;
        this.addresses = addresses;
        this.table = table;
    }

    void measure(String title, int contenderCount, int clientCount) throws Exception {
        List<Team> teams = new ArrayList<>();
        addresses.forEach((library, address) -> {
            List<Client> clients = Stream.generate(() -> library.connect(address)).limit(clientCount).toList();
            Stream<Client> users = IntStream.range(0, contenderCount).mapToObj(id -> clients.get(id % clientCount));
            teams.add(new Team(library, clients, users.map(client -> client.locks().apply("rate")).toList()));
        });
        for (Team team : teams) {
            play(title + ", warm-up", team, options.warmUpTime);
        }
        for (int round = 1; round <= options.roundCount; round++) {
            for (Team team : teams) {
                Round.Result result = play(title + ", round " + round, team, options.roundTime);
                table.add(title + ": locks/s", Table.WHOLE, team.system(), result.acquisitions());
                if (contenderCount > 1) {
                    table.add(title + ": handovers/s", Table.WHOLE, team.system(), result.handovers());
                }
            }
            Collections.rotate(teams, -1);
        }
        teams.forEach(team -> team.clients().forEach(client -> client.close().run()));
    }

    private Round.Result play(String title, Team team, Duration time) throws Exception {
        System.err.print(title + ", " + team.system().title() + ": ");
        Round.Result result = new Round(team.contenders(), time).run(threads);
        System.err.printf(Locale.ROOT, "%.0f locks/s, %.0f handovers/s%n", result.acquisitions(), result.handovers());
        return result;
    }
}
