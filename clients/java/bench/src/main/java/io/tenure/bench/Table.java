package io.tenure.bench;

import static java.util.Objects.requireNonNull;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.function.Function;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Collects samples, and shows their medians with Tenure's ratio to each other library. */
final class Table {
    static final String WHOLE = "%,.0f";
    static final String FRACTION = "%.2f";

    private final List<Column> libraries;
    private final List<Column> rivals;
    private final Map<String, Row> rows = new LinkedHashMap<>();

    private record Row(String format, Map<Column, List<Double>> samples) {
        double median(Column library) {
            List<Double> sorted = requireNonNull(samples.get(library)).stream().sorted().toList();
            return (sorted.get((sorted.size() - 1) / 2) + sorted.get(sorted.size() / 2)) / 2;
        }

        String ratio(Column tenure, Column rival) {
            return median(rival) == 0 ? "-" : String.format(Locale.ROOT, FRACTION, median(tenure) / median(rival));
        }
    }

    /** Tenure comes first, if it takes part. */
    Table(List<? extends Column> libraries) {
        this.libraries = List.copyOf(libraries);
        rivals = libraries.getFirst().title().equals("Tenure") ? this.libraries.subList(1, libraries.size()) : List.of();
    }

    void add(String title, String format, Column library, double sample) {
        Row row = rows.computeIfAbsent(title, _ -> new Row(format, new HashMap<>()));
        row.samples().computeIfAbsent(library, _ -> new ArrayList<>()).add(sample);
    }

    String markdown() {
        StringBuilder text = new StringBuilder(line("workload", library -> library.title(), rival -> "Tenure / " + rival.title()));
        text.append("|---|").append("--:|".repeat(libraries.size() + rivals.size())).append('\n');
        rows.forEach((title, row) ->
                text.append(line(title, library -> String.format(Locale.ROOT, row.format(), row.median(library)),
                        rival -> row.ratio(libraries.getFirst(), rival))));
        return text.toString();
    }

    private String line(String title, Function<Column, String> figure, Function<Column, String> ratio) {
        Stream<String> cells = Stream.concat(libraries.stream().map(figure), rivals.stream().map(ratio));
        return cells.collect(Collectors.joining(" | ", "| " + title + " | ", " |\n"));
    }
}
