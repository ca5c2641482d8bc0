// A gRPC client for compat/programs/test_grpc_xds.py. It knows nothing of Tenure. compat/xds/client is the same program in Go, and
// describes its HTTP interface.

package tenure;

import com.google.protobuf.Empty;
import com.google.protobuf.StringValue;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;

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
    try {
      var response = ClientCalls.blockingUnaryCall(channel, method(path[2]), CallOptions.DEFAULT, Empty.getDefaultInstance());
      respond(exchange, 200, response.getValue());
    } catch (StatusRuntimeException e) {
      respond(exchange, 502, e.getStatus().getCode().value() + " " + e.getStatus());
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
