package io.tenure;

import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Checks the sources of all modules, because the linters have no such check. */
class LineLengthTest {
    @Test
    void linesHaveAtMost140Characters() throws IOException {
        try (Stream<Path> files = Files.walk(Paths.get(".."))) {
            assertThat(files.filter(file -> file.toString().matches("\\.\\./[^/]+/src/.*\\.java"))).isNotEmpty()
                    .allSatisfy(file -> assertThat(Files.readAllLines(file)).filteredOn(line -> line.length() > 140).isEmpty());
        }
    }
}
