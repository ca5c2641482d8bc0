package io.tenure.bench;

import java.nio.file.Path;
import java.util.Collections;

/** Starts and ends processes. */
final class Processes {
    private Processes() {}

    /** Describes a JVM with the class path of this one, and with default settings. */
    static ProcessBuilder java(Class<?> main, String... arguments) {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        ProcessBuilder builder = new ProcessBuilder(java, "-cp", System.getProperty("java.class.path"), main.getName());
        Collections.addAll(builder.command(), arguments);
        return builder;
    }

    /** Otherwise, the threads of the libraries would keep this JVM alive. */
    static void exitOnErrors() {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
    }

    static void killChildren() {
        for (ProcessHandle child : ProcessHandle.current().children().toList()) {
            child.destroyForcibly();
            child.onExit().join();
        }
    }
}
