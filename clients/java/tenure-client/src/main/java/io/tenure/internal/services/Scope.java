package io.tenure.internal.services;

import com.google.protobuf.ByteString;
import io.tenure.internal.recipes.Names;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;

/** The keys of one service, or of all. The path of an instance is NAME/ID. */
final class Scope {
    static final Scope ALL = new Scope("");

    /** Lets the path of an instance fit into the holder of a lease. */
    private static final int NAME_BYTES_MAX = 120;

    final ByteString instances;
    final ByteString maintenance;

    private Scope(String start) {
        instances = ByteString.copyFromUtf8("/services/" + start);
        maintenance = ByteString.copyFromUtf8("/maintenance/" + start);
    }

    static Scope of(String service) {
        return new Scope(checkName(service) + "/");
    }

    static String checkName(String name) {
        return Names.segment("name of a service", name, NAME_BYTES_MAX);
    }

    static String checkId(String id) {
        return Names.segment("ID of an instance", id, NAME_BYTES_MAX);
    }

    static ByteString instanceKey(String path) {
        return ALL.instances.concat(ByteString.copyFromUtf8(path));
    }

    /** Returns the name and the ID in the key of an instance or its maintenance, or nothing if readers must skip the key. */
    static List<String> namesIn(ByteString key) {
        List<String> parts = Arrays.asList(key.toStringUtf8().split("/", 4));
        List<String> names = parts.subList(2, parts.size());
        boolean areValid = names.size() == 2 && names.stream().allMatch(name -> Names.isSegment(name, NAME_BYTES_MAX));
        return areValid && key.isValidUtf8() ? names : Collections.emptyList();
    }
}
