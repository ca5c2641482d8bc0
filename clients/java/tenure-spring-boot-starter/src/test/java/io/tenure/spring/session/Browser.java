package io.tenure.spring.session;

import static org.assertj.core.api.Assertions.assertThat;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.regex.Pattern;

/** A visitor with one cookie. It does not follow redirects. */
final class Browser {
    private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    private static final Pattern CSRF = Pattern.compile("name=\"_csrf\"[^>]* value=\"([^\"]+)\"");

    private final URI site;
    String cookie;

    Browser(URI site, String cookie) {
        this.site = site;
        this.cookie = cookie;
    }

    HttpResponse<String> get(String path) throws Exception {
        return send(HttpRequest.newBuilder(site.resolve(path)));
    }

    HttpResponse<String> post(String path, String form) throws Exception {
        return send(HttpRequest.newBuilder(site.resolve(path)).header("Content-Type", "application/x-www-form-urlencoded")
                .POST(HttpRequest.BodyPublishers.ofString(form)));
    }

    /** Loads a form, sends it with its CSRF token, and returns the target of the redirect. */
    String submit(String path, String form) throws Exception {
        String csrf = CSRF.matcher(get(path).body()).results().findFirst().orElseThrow().group(1);
        return post(path, "_csrf=" + csrf + "&" + form).headers().firstValue("Location").orElseThrow();
    }

    private HttpResponse<String> send(HttpRequest.Builder request) throws Exception {
        if (!cookie.isEmpty()) {
            request.header("Cookie", "session=" + cookie);
        }
        request.header("Accept", "text/html").timeout(Duration.ofMinutes(2));
        HttpResponse<String> response = HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
        for (String header : response.headers().allValues("Set-Cookie")) {
            assertThat(header).startsWith("session=").contains("HttpOnly", "SameSite=Lax");
            cookie = header.substring("session=".length(), header.indexOf(';'));
        }
        return response;
    }
}
