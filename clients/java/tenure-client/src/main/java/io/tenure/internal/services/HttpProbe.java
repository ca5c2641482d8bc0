package io.tenure.internal.services;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import io.tenure.services.Health;
import java.io.IOException;
import java.io.InputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.net.URISyntaxException;
import java.util.Base64;
import java.util.Objects;
import java.util.concurrent.Callable;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/** Tests the status of a GET request. Messages leave the URL out, because it may have a password. */
public final class HttpProbe implements Probe {
    private static final String USAGE = "an HTTP check needs a path such as /health, or a URL such as http://10.0.0.7:8080/health";

    private final String target;
    private final @Nullable SSLContext tls;

    public HttpProbe(String target, @Nullable SSLContext tls) {
        this.target = Arguments.present("path or URL", target);
        this.tls = tls;
    }

    @Override
    public Callable<Health> bind(String address, int port, int timeoutMillis) {
        boolean isPath = target.startsWith("/");
        Arguments.require(!isPath || port != 0, "an HTTP check with a path needs a port; set that of the service, or pass a URL");
        URI uri = parse(isPath ? (tls == null ? "http://" : "https://") + Addresses.endpoint(address, port) + target : target);
        boolean usesTls = "https".equalsIgnoreCase(uri.getScheme());
        Arguments.require(usesTls || "http".equalsIgnoreCase(uri.getScheme()), USAGE);
        Arguments.require(usesTls || tls == null, "the URL of an HTTPS check must begin with https://");
        // For host names with an underscore, which containers often have, a URI has neither a host nor a user.
        String authority = Objects.toString(uri.getAuthority(), "");
        Arguments.require(!authority.isEmpty() && uri.getPort() <= Addresses.PORT_MAX, USAGE);
        String login = authority.substring(0, Math.max(authority.lastIndexOf('@'), 0));
        URI anonymous = parse(uri.toASCIIString().replaceFirst("^(\\w+://)[^/?#]*@", "$1"));
        return () -> get(anonymous, login, timeoutMillis);
    }

    private static URI parse(String url) {
        try {
            return new URI(url);
        } catch (URISyntaxException e) {
            throw new InvalidArgumentException(USAGE + ": " + e.getReason());
        }
    }

    private Health get(URI uri, String login, int timeoutMillis) throws IOException {
        HttpURLConnection connection = (HttpURLConnection) uri.toURL().openConnection(Proxy.NO_PROXY);
        try {
            if (tls != null) {
                ((HttpsURLConnection) connection).setSSLSocketFactory(tls.getSocketFactory());
            }
            connection.setConnectTimeout(timeoutMillis);
            connection.setReadTimeout(timeoutMillis);
            connection.setInstanceFollowRedirects(false);
            connection.setUseCaches(false);
            connection.setRequestProperty("User-Agent", "tenure");
            connection.setRequestProperty("Accept", "*/*");
            connection.setRequestProperty("Connection", "close");
            if (!login.isEmpty()) {
                byte[] pair = (login.contains(":") ? login : login + ":").getBytes(UTF_8);
                connection.setRequestProperty("Authorization", "Basic " + Base64.getEncoder().encodeToString(pair));
            }
            int code = connection.getResponseCode();
            String status = "HTTP " + code + " " + Objects.toString(connection.getResponseMessage(), "");
            return code / 100 == 2 ? Health.passing(status) : Health.critical(status + "\n" + startOf(connection.getErrorStream()));
        } finally {
            connection.disconnect();
        }
    }

    private static String startOf(@Nullable InputStream body) {
        byte[] start = new byte[Output.BYTES_MAX];
        int size = 0;
        try {
            while (body != null && size < start.length && !Thread.currentThread().isInterrupted()) {
                int count = body.read(start, size, start.length - size);
                if (count < 0) {
                    break;
                }
                size += count;
            }
        } catch (IOException e) {
            // The status says enough.
        }
        return new String(start, 0, size, UTF_8);
    }
}
