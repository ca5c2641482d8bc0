package io.tenure.internal.config;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.CodedInputStream;
import com.google.protobuf.Empty;
import com.google.protobuf.WireFormat;
import io.tenure.TenureException;
import io.tenure.UnsupportedException;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Futures;
import java.io.IOException;
import java.util.concurrent.CompletableFuture;

/** Asks who the user of this client is. Only the server knows whether it accepts the name in a certificate. */
final class Identity {
    /** The library needs only one field of clients.proto, so it has no generated classes for that file. */
    private static final Rpc<Empty, Empty> IDENTIFY =
            Rpc.unary("tenure.v1.Clients/Identify", Empty.getDefaultInstance(), Empty.getDefaultInstance());
    private static final int USER_FIELD = 2;

    private Identity() {}

    /** Returns an empty name without a login, and on etcd. */
    static CompletableFuture<String> user(Cluster cluster) {
        CompletableFuture<String> user = cluster.call(IDENTIFY, Empty.getDefaultInstance()).thenApply(Identity::userIn);
        return Futures.recover(user, UnsupportedException.class, error -> completedFuture(""));
    }

    private static String userIn(Empty response) {
        try {
            CodedInputStream fields = response.toByteString().newCodedInput();
            for (int tag = fields.readTag(); tag != 0; tag = fields.readTag()) {
                if (WireFormat.getTagFieldNumber(tag) == USER_FIELD) {
                    return fields.readString();
                }
                fields.skipField(tag);
            }
            return "";
        } catch (IOException e) {
            throw new TenureException("the server has sent an invalid name of the user", e);
        }
    }
}
