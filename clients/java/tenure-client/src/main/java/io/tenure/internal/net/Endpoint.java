package io.tenure.internal.net;

import io.tenure.UnavailableException;
import io.tenure.internal.runtime.Arguments;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.Arrays;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** The address of a member, or of a load balancer. */
public final class Endpoint {
    private static final Pattern FORM = Pattern.compile("(?i)(?:(https?)://)?([\\w.-]+|\\[[0-9a-f:.]+]):([0-9]{1,5})/?");

    /** As the user has written it. */
    final String text;
    final String host;
    final int port;
    final @Nullable Tls tls;

    private Endpoint(String text, String host, int port, @Nullable Tls tls) {
        this.text = text;
        this.host = host;
        this.port = port;
        this.tls = tls;
    }

    /** Parses a list that is separated by commas or spaces. */
    public static List<Endpoint> parseAll(String list, Tls.Sources sources) {
        Set<String> texts = split(list);
        Arguments.require(!texts.isEmpty(), "set at least one endpoint, such as 127.0.0.1:2379, in the program or in TENURE_ENDPOINTS");
        boolean usesTls = sources.isSet() || texts.stream().anyMatch(text -> text.regionMatches(true, 0, "https://", 0, 8));
        Tls tls = usesTls ? new Tls(sources) : null;
        return texts.stream().map(text -> parse(text, tls)).collect(Collectors.toList());
    }

    static Set<String> split(String list) {
        Set<String> texts = new LinkedHashSet<>(Arrays.asList(list.split("[,\\s]+")));
        texts.remove("");
        return texts;
    }

    private static Endpoint parse(String text, @Nullable Tls tls) {
        Arguments.require(!text.contains("@"), "an endpoint cannot have a user or a password; set the login separately");
        Matcher parts = FORM.matcher(text);
        int port = parts.matches() ? Integer.parseInt(parts.group(3)) : 0;
        Arguments.require(port > 0 && port < 65_536,
                "an endpoint needs a host and a port, such as db-1:2379, not " + Arguments.quote(text));
        boolean isPlain = "http".equalsIgnoreCase(parts.group(1));
        Arguments.require(tls == null || !isPlain, "the endpoint " + text + " has no TLS, but other settings ask for it; use https://");
        return new Endpoint(text, parts.group(2), port, tls);
    }

    /** Blocks. Each further attempt looks the name up again, and takes its next address. */
    InetSocketAddress resolve(int attempt) {
        if (attempt > 0) {
            NameCache.forget(host);
        }
        try {
            InetAddress[] addresses = InetAddress.getAllByName(host);
            // Without the name, because gRPC refuses those with an underscore here.
            return new InetSocketAddress(InetAddress.getByAddress(addresses[Math.floorMod(attempt, addresses.length)].getAddress()), port);
        } catch (UnknownHostException e) {
            throw new UnavailableException("the name " + host + " cannot be resolved");
        }
    }

    @Override
    public String toString() {
        return host + ":" + port;
    }
}
