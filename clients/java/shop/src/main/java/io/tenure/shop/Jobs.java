package io.tenure.shop;

import static java.nio.file.StandardOpenOption.APPEND;

import io.tenure.spring.TenureLock;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.boot.SpringBootVersion;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/** Work that only one instance may do at a time. Each job records its start and end in a file that all instances share. */
@RestController
class Jobs {
    private static final String INSTANCE = "boot" + SpringBootVersion.getVersion().charAt(0);

    private volatile boolean hangs;

    @PostMapping("/order")
    @TenureLock(value = "locks/stock", waitFor = "2m")
    public void order() throws IOException, InterruptedException {
        work(Path.of("orders"));
    }

    @Scheduled(fixedDelay = 100)
    @SchedulerLock(name = "report")
    public void report() throws IOException, InterruptedException {
        work(Path.of("reports"));
    }

    /** Makes jobs hang, so that the instance can be killed while it has their locks. */
    @PostMapping("/hang")
    public void hang() {
        hangs = true;
    }

    private void work(Path journal) throws IOException, InterruptedException {
        Files.writeString(journal, INSTANCE + " starts\n", APPEND);
        if (hangs) {
            Files.writeString(journal, INSTANCE + " hangs\n", APPEND);
            Thread.sleep(Long.MAX_VALUE);
        }
        Thread.sleep(100);
        Files.writeString(journal, INSTANCE + " ends\n", APPEND);
    }
}
