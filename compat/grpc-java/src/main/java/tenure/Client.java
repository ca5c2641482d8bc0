// A gRPC client for compat/programs/test_grpc_xds.py. It knows nothing of Tenure. compat/xds/client is the same program in Go, and
// describes its HTTP interface.

package tenure;

import com.google.common.util.concurrent.Futures;
import com.google.protobuf.Empty;
import com.google.protobuf.StringValue;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.stream.Stream;

public final class Client {
  private static final Map<String, Channel> CHANNELS = new ConcurrentHashMap<>();

  private Client() {}

  public static void main(String[] args) throws IOException {
    var server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(args[0])), 0);
    server.createContext("/", Client::call);
    server.setExecutor(Executors.newCachedThreadPool());
    server.start();
  }

  private static void call(HttpExchange exchange) throws IOException {
    var path = exchange.getRequestURI().getPath().split("/");
    var channel = CHANNELS.computeIfAbsent(path[1], Client::dial);
    var calls = Stream.generate(() -> channel.newCall(method(path[2]), CallOptions.DEFAULT))
        .limit(path.length > 3 ? Integer.parseInt(path[3]) : 1)
        .map(call -> ClientCalls.futureUnaryCall(call, Empty.getDefaultInstance()))
        .toList();
    try {
      respond(exchange, 200, Futures.allAsList(calls).get().getFirst().getValue());
    } catch (ExecutionException | InterruptedException e) {
      var status = Status.fromThrowable(e);
      respond(exchange, 502, status.getCode().value() + " " + status);
    }
  }

  private static Channel dial(String service) {
    return Grpc.newChannelBuilder("xds:///" + service, InsecureChannelCredentials.create()).build();
  }

  private static MethodDescriptor<Empty, StringValue> method(String name) {
    var request = ProtoUtils.marshaller(Empty.getDefaultInstance());
    var response = ProtoUtils.marshaller(StringValue.getDefaultInstance());
    return MethodDescriptor.newBuilder(request, response)
        .setType(MethodDescriptor.MethodType.UNARY)
        .setFullMethodName("Backend/" + name)
        .build();
  }

  private static void respond(HttpExchange exchange, int status, String text) throws IOException {
    var body = text.getBytes(StandardCharsets.UTF_8);
    try (exchange) {
      exchange.sendResponseHeaders(status, body.length);
      exchange.getResponseBody().write(body);
    }
  }
}
