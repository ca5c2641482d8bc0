package io.tenure;

/** A lease is no longer held. Stop the work that depends on it. */
public class LeaseLostException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** What was lost, and how. */
    private final Loss loss;

    /** Describes a loss. */
    public LeaseLostException(Loss loss) {
        super(loss + "; stop the work that depends on it");
        this.loss = loss;
    }

    /** Returns what was lost, and how. */
    public Loss loss() {
        return loss;
    }
}
