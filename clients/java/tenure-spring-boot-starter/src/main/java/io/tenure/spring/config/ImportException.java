package io.tenure.spring.config;

import io.tenure.NotFoundException;
import io.tenure.PermissionException;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.config.InvalidConfigException;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.diagnostics.AbstractFailureAnalyzer;
import org.springframework.boot.diagnostics.FailureAnalysis;

/** The application cannot start, because it cannot read a set that it imports. */
final class ImportException extends TenureException {
    private static final long serialVersionUID = 1L;

    ImportException(String locations, RuntimeException cause) {
        super("cannot import " + locations + ": " + cause.getMessage(), cause);
    }

    /** Makes Boot print the problem and a remedy instead of a stack trace. */
    static final class Analyzer extends AbstractFailureAnalyzer<ImportException> {
        @Override
        protected FailureAnalysis analyze(Throwable failure, ImportException error) {
            return new FailureAnalysis(error.getMessage(), remedyFor(error.getCause()), error);
        }

        private static String remedyFor(@Nullable Throwable cause) {
            if (cause instanceof NotFoundException) {
                return "Create the set with `tenure config set`, or import it as optional:tenure:SET.";
            } else if (cause instanceof UnavailableException) {
                return "Check tenure.endpoints and tenure.ssl. To save a copy for later outages, set tenure.config.directory.";
            } else if (cause instanceof PermissionException) {
                return "Check tenure.user and tenure.password. `tenure role allow ROLE --config SET` grants the permissions.";
            }
            return cause instanceof InvalidConfigException ? "Correct the set." : "Correct spring.config.import and tenure.*.";
        }
    }
}
