package io.tenure.spring.config;

import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.MapPropertySource;

/** Boot gets the same properties from a YAML file as from the set into which {@code tenure config import} has read it. */
class LikeAFileTest extends ImportFixture {
    private static final String FIRST = """
            shop:
              empty:
              tilde: ~
              word: null
              quoted: ''
              no-list: []
              no-map: {}
              holes: [a, null, '', [], {}, [1, 2], {b: }]
              numbers: [0, -1, 8080, 3000000000, 18446744073709551615, '010', '1.10']
              switches: [true, False, 'yes', 'off']
              dates: [2027-01-08, 2027-01-08T10:00:00Z, '12:30', 10s, PT1M]
              pages: {404: missing, -1: unknown, '500': broken, true: always}
              paths: {'[/a/**]': 1, '[b.c]': {d: 2}, e.f: 3, /g: 4}
              camelCase: {snake_case: 1, UPPER: 2, 名前: 茶}
              base: &base {host: a, port: 1}
              copy: *base
              merged: {<<: *base, port: 2}
              text: |
                one
                two
              placeholders: ['${shop.base.host}:${shop.merged.port}', '${none:fallback}', '<${shop.empty:unused}>', '${shop.pages.404}']
              unresolved: ${none}
            shop.dotted.name: 1
            """;
    private static final String SECOND = """
            shop:
              empty: filled
              quoted:
              holes: [z]
              no-map: {a: 1}
              base: {}
              placeholders: ['${shop.empty}', '${shop.base.host:gone}']
            """;

    static class Shop {}

    @Test
    void namesValuesAndBindingAreTheSameAlsoAfterAChange() throws IOException {
        Map<Object, Object> first = importIntoSet(FIRST);
        try (var context = start(Shop.class, "tenure:shop", "shop.quoted=hidden")) {
            assertThat(describe(context.getEnvironment(), "tenure:shop")).containsExactlyInAnyOrderEntriesOf(first);
            Map<Object, Object> second = importIntoSet(SECOND);
            eventually(() -> assertThat(describe(context.getEnvironment(), "tenure:shop")).containsExactlyInAnyOrderEntriesOf(second));
        }
    }

    /** Returns what Boot reads from the file. */
    private Map<Object, Object> importIntoSet(String yaml) throws IOException {
        Path file = Files.writeString(folder.resolve("shop.yml"), yaml);
        server.run("config", "import", "shop", file.toString(), "--change-type");
        try (var context = start(Shop.class, "file:" + file, "shop.quoted=hidden")) {
            return describe(context.getEnvironment(), "shop.yml");
        }
    }

    private static Map<Object, Object> describe(ConfigurableEnvironment environment, String sourceName) {
        Map<Object, Object> found = new HashMap<>();
        MapPropertySource source = (MapPropertySource) environment.getPropertySources().stream()
                .filter(each -> each.getName().contains(sourceName)).findFirst().orElseThrow();
        for (String name : source.getPropertyNames()) {
            // Boot treats a.404 and a[404] as the same name.
            found.put(ConfigurationPropertyName.adapt(name.replaceAll("\\[([-\\w]+)]", ".$1"), '.'), source.getProperty(name));
        }
        found.put("bound", Binder.get(environment).bind("shop", Bindable.mapOf(String.class, Object.class)).get());
        return found;
    }
}
