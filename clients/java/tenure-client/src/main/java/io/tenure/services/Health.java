package io.tenure.services;

import static io.tenure.internal.runtime.Arguments.quote;

import io.tenure.internal.recipes.Names;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.services.Output;
import java.util.Objects;
import org.jspecify.annotations.Nullable;

/** The result of a check or a report, with an output for people. The output is trimmed, and cut off after 4096 bytes. */
public final class Health {
    /** The results, from the best to the worst. */
    public enum Level {
        /** The instance can take requests. */
        PASSING,
        /** The instance has a problem, but can take requests. */
        WARNING,
        /** The instance cannot take requests. */
        CRITICAL
    }

    private final Level level;
    private final String output;

    private Health(Level level, String output) {
        this.level = level;
        this.output = Output.cut(Names.trim(Arguments.present("output", output)));
    }

    /** Says that the instance can take requests. */
    public static Health passing(String output) {
        return new Health(Level.PASSING, output);
    }

    /** Says that the instance has a problem, but can take requests. */
    public static Health warning(String output) {
        return new Health(Level.WARNING, output);
    }

    /** Says that the instance cannot take requests. */
    public static Health critical(String output) {
        return new Health(Level.CRITICAL, output);
    }

    /** Returns the result. */
    public Level level() {
        return level;
    }

    /** Returns whether the level is {@link Level#CRITICAL}. */
    public boolean isCritical() {
        return level == Level.CRITICAL;
    }

    /** Returns the text for people. */
    public String output() {
        return output;
    }

    @Override
    public boolean equals(@Nullable Object other) {
        return other instanceof Health && level == ((Health) other).level && output.equals(((Health) other).output);
    }

    @Override
    public int hashCode() {
        return Objects.hash(level, output);
    }

    @Override
    public String toString() {
        return level + " " + quote(output);
    }
}
