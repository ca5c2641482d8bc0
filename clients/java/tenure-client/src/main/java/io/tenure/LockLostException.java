package io.tenure;

/** A lock is no longer held. Someone else may have held it since. */
public class LockLostException extends LeaseLostException {
    private static final long serialVersionUID = 1L;

    /** Describes a loss. */
    public LockLostException(Loss loss) {
        super(loss);
    }
}
