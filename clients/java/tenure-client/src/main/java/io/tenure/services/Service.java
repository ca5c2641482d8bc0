package io.tenure.services;

import io.tenure.LeaseSpec;
import java.time.Duration;

/** Describes an instance to register. It is immutable: each method returns a changed copy. */
public interface Service {
    /** The name has at most 120 bytes, and no slash. The address is the host name or IP address at which clients reach the instance. */
    static Service of(String name, String address) {
        return new DefaultService(name, address);
    }

    /** Sets the port at which clients reach the instance. */
    Service port(int port);

    /** Sets the ID, which has the same limits as the name. The default is HOST-PORT, so a restarted program replaces its old instance. */
    Service id(String id);

    /** Adds tags. */
    Service tags(String... tags);

    /** Adds metadata. Together with the tags, it has at most 512 KiB as JSON. */
    Service meta(String name, String value);

    /** Adds a check. The instance is healthy while all of its checks pass. */
    Service check(Check check);

    /** Makes the instance critical until the first {@link Registration#report}, and whenever there is none for this long. */
    Service reportWithin(Duration time);

    /** Sets how long the instance counts as healthy after a crash. The default is 10 s. */
    Service ttl(Duration ttl);

    /** Sets how long it is listed as late after that. The default is 30 s. */
    Service grace(Duration grace);

    /** Lets no other client renew its lease, as {@link LeaseSpec#holderOnly()} does. */
    Service holderOnly();

    /** Lets no other user renew or revoke its lease, as {@link LeaseSpec#reserved} does. */
    Service reserved();
}
