package io.tenure.internal.web;

import com.google.protobuf.ByteString;
import io.tenure.internal.runtime.Arguments;
import io.tenure.web.WebSessionId;
import java.util.regex.Pattern;

/** Names the keys of the web sessions of one application. */
final class Namespace {
    private static final Pattern NAME = Pattern.compile("[A-Za-z0-9][A-Za-z0-9._-]{0,63}");

    private final String root;

    Namespace(String name) {
        Arguments.require(NAME.matcher(Arguments.present("namespace", name)).matches(), "the namespace of web sessions must have 1 to 64 "
                + "characters of A-Za-z0-9._- and start with a letter or digit, but is " + Arguments.quote(name));
        root = "/web-sessions/" + name;
    }

    /** Returns the prefix of the keys that have the sessions' content. */
    ByteString sessions() {
        return ByteString.copyFromUtf8(root + "/sessions/");
    }

    ByteString key(WebSessionId id) {
        return sessions().concat(ByteString.copyFromUtf8(Arguments.present("ID", id).toString()));
    }

    /** Returns the prefix of a user's sessions. Without the escapes, "a" would also have the sessions of "a/b". */
    ByteString userIndex(String user) {
        String escaped = Arguments.present("user", user).replace("%", "%25").replace("/", "%2F");
        return Arguments.text("user", root + "/sessions-by-user/" + escaped + "/");
    }

    /** Returns the prefix of the sessions with an alias. */
    ByteString aliasIndex(String alias) {
        return ByteString.copyFromUtf8(root + "/sessions-by-alias/" + alias + "/");
    }

    /** Returns the key which says that a program has claimed the cleanup after an ended session. */
    ByteString cleanupKey(WebSessionId id) {
        return ByteString.copyFromUtf8(root + "/cleanups/" + id);
    }

    boolean isSameAs(Namespace other) {
        return root.equals(other.root);
    }
}
