package io.tenure.driver;

import static java.util.Objects.requireNonNull;

import com.google.gson.JsonArray;
import com.google.gson.JsonNull;
import com.google.gson.JsonParser;
import io.tenure.Tenure;
import io.tenure.cache.Codec;
import io.tenure.cache.ExpiringMap;
import io.tenure.config.ConfigReader;
import io.tenure.config.ConfigSet;
import io.tenure.internal.runtime.Blocking;
import io.tenure.services.Health;
import io.tenure.services.Instance;
import io.tenure.services.InstanceList;
import io.tenure.services.Registration;
import io.tenure.services.Service;
import io.tenure.web.WebContent;
import io.tenure.web.WebSession;
import io.tenure.web.WebSessionId;
import io.tenure.web.WebSessions;
import io.tenure.web.WebToken;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.jspecify.annotations.Nullable;

/** The commands for services, configuration, web sessions and maps. */
final class Recipes {
    private final Tenure tenure;
    private final Map<String, Registration> registrations = new HashMap<>();
    private final Map<String, InstanceList> lists = new HashMap<>();
    private final Map<String, ConfigReader> readers = new HashMap<>();

    Recipes(Tenure tenure) {
        this.tenure = tenure;
    }

    void run(Command command, Event reply) throws InterruptedException {
        switch (command.text("op")) {
            case "register" -> register(command.text("service"), command.text("id"));
            case "report" -> registration(command).report(command.isSet("healthy") ? Health.passing("") : Health.critical(""));
            case "deregister" -> registration(command).close();
            case "discover" -> describe(lists.computeIfAbsent(command.text("service"), tenure.services()::follow), reply);
            case "config" -> describe(readers.computeIfAbsent(command.text("set"), set -> follow(tenure.config(set), command)), reply);
            case "web_create" -> sessions(command).create(newToken(reply), newContent(command));
            case "web_get" -> describe(sessions(command).resume(List.of(command.text("token"))), reply);
            case "web_increment" -> describe(increment(command), reply);
            case "web_rotate" -> sessions(command).rotate(sessionId(command), newToken(reply));
            case "web_end" -> sessions(command).end(sessionId(command));
            case "web_end_user" -> sessions(command).endAll(command.text("user"));
            case "map_put" -> map(command).put(command.text("key"), command.text("value"), command.millis("ttl_ms"));
            case "map_add" ->
                    reply.with("done", map(command).putIfAbsent(command.text("key"), command.text("value"), command.millis("ttl_ms")));
            case "map_replace" ->
                    reply.with("done", map(command).replace(command.text("key"), command.text("expected"), command.text("value")));
            case "map_remove" -> reply.with("done", map(command).remove(command.text("key")));
            case "map_get" -> reply.with("value", map(command).get(command.text("key")));
            default -> throw new IllegalArgumentException("unknown op " + command.text("op"));
        }
    }

    private void register(String service, String id) throws InterruptedException {
        Registration registration = tenure.services().register(Service.of(service, "127.0.0.1").port(80).id(id));
        registrations.put(service, registration);
        registration.awaitListed(Duration.ofSeconds(30));
    }

    private Registration registration(Command command) {
        return requireNonNull(registrations.get(command.text("service")), "this driver has not registered the service");
    }

    private static void describe(InstanceList list, Event reply) {
        reply.with("age_ms", list.age().toMillis());
        JsonArray ids = new JsonArray();
        list.healthy().stream().map(Instance::id).sorted().forEach(ids::add);
        reply.withJson("ids", ids);
    }

    private static void describe(ConfigReader reader, Event reply) {
        reply.with("age_ms", reader.age().toMillis()).with("current", reader.problem() == null);
        reply.withJson("items", JsonParser.parseString(reader.latest().toJson()));
    }

    private static void describe(@Nullable WebSession session, Event reply) {
        if (session == null) {
            reply.withJson("user", JsonNull.INSTANCE).withJson("count", JsonNull.INSTANCE);
        } else {
            reply.with("user", session.content().user()).with("count", countIn(session.content()));
        }
    }

    private static ConfigReader follow(ConfigSet set, Command command) {
        return command.has("file") ? set.follow(Path.of(command.text("file"))) : set.follow();
    }

    private WebSessions sessions(Command command) {
        return tenure.webSessions(command.has("namespace") ? command.text("namespace") : "drivers");
    }

    private static WebContent newContent(Command command) {
        WebContent content = WebContent.of(command.text("user")).with("count", 0);
        return command.has("idle_ms") ? content.withIdle(command.millis("idle_ms")) : content;
    }

    /** Returns the session with the highest count. */
    private WebSession increment(Command command) {
        WebSessions sessions = sessions(command);
        WebSessionId id = sessionId(command);
        List<CompletableFuture<WebSession>> changes = IntStream.range(0, command.has("times") ? command.count("times") : 1)
                .mapToObj(_ -> sessions.changeAsync(id, old -> old.with("count", countIn(old) + 1))).toList();
        return changes.stream().map(Blocking::join).max(Comparator.comparingLong(session -> countIn(session.content()))).orElseThrow();
    }

    private static long countIn(WebContent content) {
        return (Long) requireNonNull(content.data().get("count"));
    }

    private static WebToken newToken(Event reply) {
        WebToken token = WebToken.random();
        reply.with("token", token.secret());
        return token;
    }

    private static WebSessionId sessionId(Command command) {
        return requireNonNull(WebToken.tryParse(command.text("token")), "the token is invalid").id();
    }

    private ExpiringMap<String> map(Command command) {
        return tenure.map(command.text("map"), Codec.text());
    }
}
