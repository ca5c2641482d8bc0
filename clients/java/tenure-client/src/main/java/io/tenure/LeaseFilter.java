package io.tenure;

import io.tenure.internal.runtime.Arguments;
import io.tenure.v1.ListRequest;
import java.util.Arrays;

/** Selects the leases that match all conditions. It is immutable: each method returns a changed copy. */
public final class LeaseFilter {
    final ListRequest request;

    private LeaseFilter(ListRequest.Builder request) {
        this.request = request.build();
    }

    /** Selects leases that have not ended. */
    public static LeaseFilter live() {
        return new LeaseFilter(ListRequest.newBuilder());
    }

    /** Selects leases that have ended recently, the latest first. */
    public static LeaseFilter ended() {
        return new LeaseFilter(ListRequest.newBuilder().setEnded(true));
    }

    /** Selects by ID: at least one, and at most 10,000. */
    public LeaseFilter ids(long... ids) {
        Arguments.require(Arguments.present("IDs", ids).length > 0, "pass at least one ID");
        ListRequest.Builder changed = request.toBuilder();
        Arrays.stream(ids).forEach(changed::addIds);
        return new LeaseFilter(changed);
    }

    /** Selects the queue of a lock or resource, in its order. */
    public LeaseFilter resource(String name) {
        return new LeaseFilter(request.toBuilder().setResource(Arguments.lockName(name)));
    }

    /** Selects the leases of a holder. */
    public LeaseFilter holder(String holder) {
        Arguments.require(!Arguments.shortText("holder", holder).isEmpty(), "the holder must not be empty");
        return new LeaseFilter(request.toBuilder().setHolder(holder));
    }

    /** Selects leases that have a key with this prefix. */
    public LeaseFilter keyPrefix(String prefix) {
        return new LeaseFilter(request.toBuilder().setKeyPrefix(Arguments.text("prefix", prefix)));
    }

    /** Selects the tree below a lease. */
    public LeaseFilter parent(long leaseId) {
        Arguments.require(leaseId != 0, "no lease has the ID 0");
        return new LeaseFilter(request.toBuilder().setParent(leaseId));
    }

    /** Selects the leases in a state. */
    @SuppressWarnings("LiteEnumValueOf") // The public enum has the same names, and no numbers.
    public LeaseFilter state(LeaseInfo.State state) {
        Arguments.require(Arguments.present("state", state) != LeaseInfo.State.UNKNOWN, "choose a state other than UNKNOWN");
        return new LeaseFilter(request.toBuilder().setState(io.tenure.v1.State.valueOf(state.name())));
    }

    /** Includes the keys of live leases in the result. */
    public LeaseFilter withKeys() {
        return new LeaseFilter(request.toBuilder().setKeys(true));
    }
}
