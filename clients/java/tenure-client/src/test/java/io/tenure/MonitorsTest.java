package io.tenure;

import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.FileSystem;
import java.nio.file.FileSystems;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import net.bytebuddy.jar.asm.ClassReader;
import net.bytebuddy.jar.asm.ClassVisitor;
import net.bytebuddy.jar.asm.MethodVisitor;
import net.bytebuddy.jar.asm.Opcodes;
import org.junit.jupiter.api.Test;

/** The library uses no monitors, because blocking in one pins a virtual thread on Java 21. The reader of classes comes with AssertJ. */
class MonitorsTest {
    /** Dependencies and generated messages, in whose code no caller blocks, and tests. */
    private static final Pattern FOREIGN = Pattern.compile("^(shaded|v1|etcd)/|Test[$.]");

    @Test
    void noClassOfTheLibraryHasAMonitor() throws Exception {
        Path source = Paths.get(Tenure.class.getProtectionDomain().getCodeSource().getLocation().toURI());
        try (FileSystem jar = Files.isDirectory(source) ? null : FileSystems.newFileSystem(source, Tenure.class.getClassLoader())) {
            Path root = jar == null ? source.resolve("io/tenure") : jar.getPath("/io/tenure");
            try (Stream<Path> files = Files.walk(root)) {
                assertThat(files.map(file -> root.relativize(file).toString()))
                        .filteredOn(file -> file.endsWith(".class") && !FOREIGN.matcher(file).find())
                        .hasSizeGreaterThan(100)
                        .allSatisfy(file -> assertThat(methodsWithMonitors(file)).isEmpty());
            }
        }
    }

    @Test
    void theCheckFindsBothKindsOfMonitors() throws IOException {
        assertThat(methodsWithMonitors("MonitorsTest$Sample.class")).containsExactly("method", "block");
    }

    private static List<String> methodsWithMonitors(String file) throws IOException {
        List<String> found = new ArrayList<>();
        try (InputStream code = MonitorsTest.class.getResourceAsStream(file)) {
            new ClassReader(code).accept(new ClassVisitor(Opcodes.ASM9) {
                @Override
                public MethodVisitor visitMethod(int access, String name, String descriptor, String signature, String[] exceptions) {
                    if ((access & Opcodes.ACC_SYNCHRONIZED) != 0) {
                        found.add(name);
                    }
                    return new MethodVisitor(Opcodes.ASM9) {
                        @Override
                        public void visitInsn(int opcode) {
                            if (opcode == Opcodes.MONITORENTER) {
                                found.add(name);
                            }
                        }
                    };
                }
            }, ClassReader.SKIP_DEBUG);
        }
        return found;
    }

    static final class Sample {
        synchronized void method() {}

        void block() {
            synchronized (this) {
                method();
            }
        }
    }
}
