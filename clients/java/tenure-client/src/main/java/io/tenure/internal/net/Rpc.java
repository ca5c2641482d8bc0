package io.tenure.internal.net;

import com.google.protobuf.MessageLite;
import io.grpc.CallOptions;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.protobuf.lite.ProtoLiteUtils;
import io.tenure.etcd.RangeRequest;
import io.tenure.etcd.RangeResponse;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.v1.ListRequest;
import io.tenure.v1.ListResponse;
import io.tenure.v1.UpgradeStatusRequest;
import io.tenure.v1.UpgradeStatusResponse;

/** A method of the server, with the types of its request and response. */
public final class Rpc<Q, R> {
    public static final Rpc<RangeRequest, RangeResponse> RANGE =
            unary("etcdserverpb.KV/Range", RangeRequest.getDefaultInstance(), RangeResponse.getDefaultInstance());
    public static final Rpc<TxnRequest, TxnResponse> TXN =
            unary("etcdserverpb.KV/Txn", TxnRequest.getDefaultInstance(), TxnResponse.getDefaultInstance());
    public static final Rpc<ListRequest, ListResponse> LIST =
            unary("tenure.v1.Leases/List", ListRequest.getDefaultInstance(), ListResponse.getDefaultInstance());
    public static final Rpc<UpgradeStatusRequest, UpgradeStatusResponse> UPGRADE_STATUS =
            unary("tenure.v1.Upgrades/Status", UpgradeStatusRequest.getDefaultInstance(), UpgradeStatusResponse.getDefaultInstance());

    final MethodDescriptor<Q, R> method;
    final CallOptions options;
    final Metadata headers = new Metadata();

    private Rpc(MethodDescriptor<Q, R> method, CallOptions options) {
        this.method = method;
        this.options = options;
    }

    /** Makes calls fail at the start of a larger response. Keep the result in a constant. */
    public Rpc<Q, R> withResponseLimit(int bytes) {
        return new Rpc<>(method, options.withMaxInboundMessageSize(bytes));
    }

    /** An empty ID is not sent. */
    public Rpc<Q, R> withWriteId(String id) {
        return id.isEmpty() ? this : withHeader("tenure-write-id", id);
    }

    /** Asks for empty responses while the stream is quiet. A proxy that drops the metadata prevents them. */
    public Rpc<Q, R> withHeartbeats() {
        return withHeader(Stream.HEARTBEATS.name(), "true");
    }

    Rpc<Q, R> withHeader(String name, String value) {
        Rpc<Q, R> copy = new Rpc<>(method, options);
        copy.headers.put(Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER), value);
        return copy;
    }

    public static <Q extends MessageLite, R extends MessageLite> Rpc<Q, R> unary(String name, Q request, R response) {
        return of(MethodDescriptor.MethodType.UNARY, name, request, response);
    }

    /** For a method with one request and many responses. */
    public static <Q extends MessageLite, R extends MessageLite> Rpc<Q, R> serverStream(String name, Q request, R response) {
        return of(MethodDescriptor.MethodType.SERVER_STREAMING, name, request, response);
    }

    public static <Q extends MessageLite, R extends MessageLite> Rpc<Q, R> stream(String name, Q request, R response) {
        return of(MethodDescriptor.MethodType.BIDI_STREAMING, name, request, response);
    }

    private static <Q extends MessageLite, R extends MessageLite> Rpc<Q, R> of(
            MethodDescriptor.MethodType type, String name, Q request, R response) {
        return new Rpc<>(MethodDescriptor.newBuilder(ProtoLiteUtils.marshaller(request), ProtoLiteUtils.marshaller(response))
                .setType(type)
                .setFullMethodName(name)
                .build(), CallOptions.DEFAULT);
    }
}
