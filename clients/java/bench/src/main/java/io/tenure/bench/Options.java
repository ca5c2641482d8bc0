package io.tenure.bench;

import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.Locale;
import java.util.stream.Stream;

/** The command line. bench.sh has its description. */
final class Options {
    enum Workload { UNCONTENDED, CONTENDED, SHARED, HELD }

    final boolean measuresCaches;
    int roundCount = 7;
    Duration roundTime = Duration.ofSeconds(1);
    Duration warmUpTime = Duration.ofSeconds(20);
    Duration holdTime = Duration.ofSeconds(20);
    List<Workload> workloads = List.of(Workload.values());
    List<Library> libraries = List.of(Library.values());

    Options(List<String> arguments) {
        measuresCaches = arguments.indexOf("caches") == 0;
        Iterator<String> words = arguments.stream().skip(measuresCaches ? 1 : 0)
                .flatMap(argument -> Stream.of(argument.split("=", 2))).iterator();
        while (words.hasNext()) {
            String flag = words.next();
            String value = words.hasNext() ? words.next() : "";
            if (measuresCaches && List.of("--hold", "--workloads", "--systems").contains(flag)) {
                throw new IllegalArgumentException(flag + " applies only to locks");
            }
            switch (flag) {
                case "--rounds" -> roundCount = number(flag, value);
                case "--seconds" -> roundTime = Duration.ofSeconds(number(flag, value));
                case "--warm-up" -> warmUpTime = Duration.ofSeconds(number(flag, value));
                case "--hold" -> holdTime = Duration.ofSeconds(number(flag, value));
                case "--workloads" -> workloads = select(flag, value, Workload.values());
                case "--systems" -> libraries = select(flag, value, Library.values());
                default -> throw new IllegalArgumentException("unknown option " + flag);
            }
        }
    }

    private static int number(String flag, String value) {
        if (!value.matches("[1-9][0-9]{0,3}")) {
            throw new IllegalArgumentException(flag + " needs a whole number from 1 to 9999, not \"" + value + "\"");
        }
        return Integer.parseInt(value);
    }

    private static <E extends Enum<E>> List<E> select(String flag, String value, E[] choices) {
        List<String> known = Stream.of(choices).map(Options::spell).toList();
        List<String> wanted = List.of(value.split(",", -1));
        if (!known.containsAll(wanted)) {
            throw new IllegalArgumentException(flag + " needs some of " + String.join(",", known) + ", not \"" + value + "\"");
        }
        return Stream.of(choices).filter(choice -> wanted.contains(spell(choice))).toList();
    }

    private static String spell(Enum<?> choice) {
        return choice.name().toLowerCase(Locale.ROOT).replace('_', '-');
    }
}
