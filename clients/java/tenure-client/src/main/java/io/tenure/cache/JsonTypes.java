package io.tenure.cache;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonParseException;
import com.google.gson.TypeAdapter;
import com.google.gson.TypeAdapterFactory;
import com.google.gson.reflect.TypeToken;
import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonWriter;
import java.io.IOException;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.MonthDay;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.Period;
import java.time.Year;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.Base64;
import java.util.Date;
import java.util.Optional;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** The JSON of the JDK's types that Gson lacks, or writes in a form that other languages do not read. */
final class JsonTypes {
    private JsonTypes() {}

    static GsonBuilder register(GsonBuilder gson) {
        iso(gson, Instant.class, JsonTypes::instant);
        iso(gson, Duration.class, Duration::parse);
        iso(gson, Period.class, Period::parse);
        iso(gson, LocalDate.class, LocalDate::parse);
        iso(gson, LocalTime.class, LocalTime::parse);
        iso(gson, LocalDateTime.class, LocalDateTime::parse);
        iso(gson, OffsetTime.class, OffsetTime::parse);
        iso(gson, OffsetDateTime.class, OffsetDateTime::parse);
        iso(gson, ZonedDateTime.class, ZonedDateTime::parse);
        iso(gson, Year.class, text -> Year.of(Integer.parseInt(text)));
        iso(gson, YearMonth.class, YearMonth::parse);
        iso(gson, MonthDay.class, MonthDay::parse);
        iso(gson, ZoneId.class, ZoneId::of);
        TypeAdapter<byte[]> base64 = asText(Base64.getEncoder()::encodeToString, Base64.getDecoder()::decode);
        return gson.registerTypeAdapter(byte[].class, base64)
                .registerTypeAdapterFactory(new Dates())
                .registerTypeAdapterFactory(new Optionals());
    }

    /** Before Java 12, {@link Instant#parse} accepts no offset. */
    private static Instant instant(String text) {
        return text.endsWith("Z") ? Instant.parse(text) : OffsetDateTime.parse(text).toInstant();
    }

    private static <T> void iso(GsonBuilder gson, Class<T> type, Function<String, T> parse) {
        gson.registerTypeHierarchyAdapter(type, asText(Object::toString, parse));
    }

    private static <T> TypeAdapter<T> asText(Function<T, String> format, Function<String, T> parse) {
        return new TypeAdapter<T>() {
            @Override
            public void write(JsonWriter out, T value) throws IOException {
                out.value(format.apply(value));
            }

            @Override
            public T read(JsonReader in) throws IOException {
                return parse.apply(in.nextString());
            }
        }.nullSafe();
    }

    /** Includes the subclasses in {@code java.sql}, which JDBC drivers put into fields of the type {@link Date}. */
    private static final class Dates implements TypeAdapterFactory {
        @Override
        @SuppressWarnings("JavaUtilDate")
        public <T> @Nullable TypeAdapter<T> create(Gson gson, TypeToken<T> type) {
            if (!Date.class.isAssignableFrom(type.getRawType())) {
                return null;
            }
            return asText(date -> Instant.ofEpochMilli(((Date) date).getTime()).toString(), text -> parse(type, text));
        }

        @SuppressWarnings("unchecked")
        private static <T> T parse(TypeToken<T> type, String text) {
            try {
                return (T) type.getRawType().getConstructor(long.class).newInstance(instant(text).toEpochMilli());
            } catch (ReflectiveOperationException e) {
                throw new JsonParseException(e);
            }
        }
    }

    /** Writes an optional as its content, or as null. */
    private static final class Optionals implements TypeAdapterFactory {
        @Override
        @SuppressWarnings("unchecked")
        public <T> @Nullable TypeAdapter<T> create(Gson gson, TypeToken<T> token) {
            if (token.getRawType() != Optional.class) {
                return null;
            }
            Type type = token.getType();
            Type inner = type instanceof ParameterizedType ? ((ParameterizedType) type).getActualTypeArguments()[0] : Object.class;
            TypeAdapter<Object> content = (TypeAdapter<Object>) gson.getAdapter(TypeToken.get(inner));
            return new TypeAdapter<T>() {
                @Override
                public void write(JsonWriter out, @Nullable T value) throws IOException {
                    content.write(out, value == null ? null : ((Optional<?>) value).orElse(null));
                }

                @Override
                public T read(JsonReader in) throws IOException {
                    return (T) Optional.ofNullable(content.read(in));
                }
            };
        }
    }
}
