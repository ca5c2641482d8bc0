package io.tenure;

import static java.util.Collections.emptySet;
import static java.util.Collections.singleton;
import static java.util.stream.Collectors.toList;
import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Reads the import statements of all modules, and fails if classes or packages import each other in a cycle. */
class ImportCyclesTest {
    private static final Pattern SOURCE = Pattern.compile("\\.\\./[^/]+/src/main/java/(.*)\\.java");
    private static final Pattern IMPORT = Pattern.compile("import (?:static )?(io\\.tenure[a-z0-9.]*\\.[A-Z]\\w*)");

    @Test
    void classesHaveNoImportCycles() throws IOException {
        assertThat(nodesInCycles(readImports(name -> name))).isEmpty();
    }

    @Test
    void packagesHaveOnlyTheCyclesThatThePublicApiNeeds() throws IOException {
        Map<String, Set<String>> imports = readImports(name -> name.substring(0, name.lastIndexOf('.')));
        // This package has the exceptions that all others throw, and also the builder that creates the whole client.
        imports.remove("io.tenure");
        // The static methods of Check create internal probes, and these return the public class Health.
        imports.get("io.tenure.services").remove("io.tenure.internal.services");
        assertThat(nodesInCycles(imports)).isEmpty();
    }

    @Test
    void theCheckFindsACycle() {
        Map<String, Set<String>> imports = new TreeMap<>();
        imports.put("a", singleton("b"));
        imports.put("b", singleton("c"));
        imports.put("c", singleton("a"));
        imports.put("d", singleton("a"));
        assertThat(nodesInCycles(imports)).containsExactly("a", "b", "c");
    }

    /** Returns the graph of imports. The function maps the full name of a class to its node. */
    private static Map<String, Set<String>> readImports(UnaryOperator<String> nodeOf) throws IOException {
        List<Path> sources;
        try (Stream<Path> files = Files.walk(Paths.get(".."))) {
            sources = files.filter(file -> SOURCE.matcher(file.toString()).matches()).collect(toList());
        }
        assertThat(sources).isNotEmpty();
        Map<String, Set<String>> imports = new TreeMap<>();
        for (Path source : sources) {
            String node = nodeOf.apply(SOURCE.matcher(source.toString()).replaceFirst("$1").replace('/', '.'));
            Set<String> targets = imports.computeIfAbsent(node, unused -> new HashSet<>());
            for (String line : Files.readAllLines(source)) {
                Matcher statement = IMPORT.matcher(line);
                if (statement.lookingAt()) {
                    targets.add(nodeOf.apply(statement.group(1)));
                }
            }
            targets.remove(node);
        }
        return imports;
    }

    private static List<String> nodesInCycles(Map<String, Set<String>> imports) {
        return imports.keySet().stream().filter(node -> reachableFrom(node, imports).contains(node)).collect(toList());
    }

    private static Set<String> reachableFrom(String start, Map<String, Set<String>> imports) {
        Set<String> reached = new HashSet<>();
        Deque<String> unvisited = new ArrayDeque<>(singleton(start));
        while (!unvisited.isEmpty()) {
            for (String target : imports.getOrDefault(unvisited.remove(), emptySet())) {
                if (reached.add(target)) {
                    unvisited.add(target);
                }
            }
        }
        return reached;
    }
}
