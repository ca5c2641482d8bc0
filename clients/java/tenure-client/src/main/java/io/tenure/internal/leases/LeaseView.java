package io.tenure.internal.leases;

import com.google.protobuf.ByteString;
import io.tenure.LeaseInfo;
import io.tenure.internal.runtime.Arguments;
import io.tenure.v1.Lease;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** A row of the lease table as the program sees it. */
public final class LeaseView implements LeaseInfo {
    private final Lease lease;

    public LeaseView(Lease lease) {
        this.lease = lease;
    }

    private static <E extends Enum<E>> E sameName(Enum<?> wire, E unknown) {
        return Arrays.stream(unknown.getDeclaringClass().getEnumConstants())
                .filter(e -> e.name().equals(wire.name())).findAny().orElse(unknown);
    }

    @Override
    public long id() {
        return lease.getId();
    }

    @Override
    public LeaseInfo.State state() {
        return sameName(lease.getState(), LeaseInfo.State.UNKNOWN);
    }

    @Override
    public String holder() {
        return lease.getHolder();
    }

    @Override
    public long parent() {
        return lease.getParent();
    }

    @Override
    public Duration ttl() {
        return Duration.ofMillis(lease.getTtlMs());
    }

    @Override
    public Duration remaining() {
        return Duration.ofMillis(lease.getRemainingMs());
    }

    @Override
    public Instant grantedAt() {
        return Instant.ofEpochMilli(lease.getGrantedAtUnixMs());
    }

    @Override
    public Map<String, Long> claims() {
        Map<String, Long> claims = new LinkedHashMap<>();
        lease.getClaimsList().forEach(claim -> claims.put(claim.getResource().toStringUtf8(), claim.getToken()));
        return claims;
    }

    @Override
    public boolean isWaiting() {
        return lease.getWaiting() || state() == LeaseInfo.State.PENDING;
    }

    @Override
    public List<String> keys() {
        return lease.getKeysList().stream().map(ByteString::toStringUtf8).collect(Collectors.toList());
    }

    @Override
    public LeaseInfo.@Nullable End end() {
        return lease.hasEnd() ? new EndView() : null;
    }

    @Override
    public String toString() {
        return "lease " + Long.toHexString(id()) + " of " + Arguments.quote(holder()) + ": " + state();
    }

    private final class EndView implements LeaseInfo.End {
        @Override
        public Cause cause() {
            return sameName(lease.getEnd().getCause(), Cause.UNKNOWN);
        }

        @Override
        public String reason() {
            return lease.getEnd().getReason();
        }

        @Override
        public String revokedBy() {
            return lease.getEnd().getRevokedBy();
        }

        @Override
        public boolean isReleased() {
            return lease.getEnd().getReleased();
        }

        @Override
        public Instant at() {
            return Instant.ofEpochMilli(lease.getEnd().getAtUnixMs());
        }

        @Override
        public String toString() {
            return cause() + (reason().isEmpty() ? "" : ": " + Arguments.quote(reason()));
        }
    }
}
