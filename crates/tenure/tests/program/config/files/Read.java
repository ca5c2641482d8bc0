// Prints the names and values of properties files as a JSON list of objects.

import java.io.FileInputStream;
import java.util.Properties;
import java.util.StringJoiner;

class Read {
    public static void main(String[] paths) throws Exception {
        var files = new StringJoiner(",", "[", "]");
        for (var path : paths) {
            var properties = new Properties();
            try (var file = new FileInputStream(path)) {
                properties.load(file);
            }
            var pairs = new StringJoiner(",", "{", "}");
            properties.forEach((name, value) -> pairs.add(json(name) + ":" + json(value)));
            files.add(pairs.toString());
        }
        System.out.println(files);
    }

    static String json(Object text) {
        var escaped = new StringJoiner("", "\"", "\"");
        text.toString().chars().forEach(unit -> escaped.add(String.format("\\u%04x", unit)));
        return escaped.toString();
    }
}
