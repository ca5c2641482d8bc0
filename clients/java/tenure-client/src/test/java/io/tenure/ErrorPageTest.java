package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static java.nio.charset.StandardCharsets.US_ASCII;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.support.Background;
import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import org.junit.jupiter.api.Test;

/** A proxy answers over HTTP/2 with its own error page. */
class ErrorPageTest {
    private static final int PREFACE_BYTES = 24;
    private static final int DATA = 0;
    private static final int HEADERS = 1;
    private static final int SETTINGS = 4;
    private static final int END_STREAM = 1;
    private static final int END_HEADERS = 4;
    /** The status and the content type in HPACK. */
    private static final String FORBIDDEN = "\010\003" + "403" + "\017\020\011" + "text/html";

    @Test
    @SuppressWarnings("AddressSelection")
    void theMessageHasTheStatusButNotThePage() throws IOException {
        try (ServerSocket proxy = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
                Tenure client = Tenure.builder().endpoints("127.0.0.1:" + proxy.getLocalPort()).requestTimeout(TIMEOUT).build()) {
            Background.start(() -> serve(proxy));
            assertThatThrownBy(() -> client.get("key")).isInstanceOf(PermissionException.class)
                    .hasMessageContaining("HTTP status code 403").hasMessageNotContainingAny("html", "\n");
        }
    }

    /** Ends with an exception when the client disconnects. */
    private static Void serve(ServerSocket proxy) throws IOException {
        try (Socket socket = proxy.accept()) {
            DataInputStream in = new DataInputStream(socket.getInputStream());
            in.readFully(new byte[PREFACE_BYTES]);
            send(socket, SETTINGS, 0, 0, "");
            while (true) {
                int lengthAndType = in.readInt();
                in.readByte(); // The flags.
                int stream = in.readInt();
                in.readFully(new byte[lengthAndType >>> 8]);
                if ((lengthAndType & 0xff) == HEADERS) {
                    send(socket, HEADERS, END_HEADERS, stream, FORBIDDEN);
                    send(socket, DATA, END_STREAM, stream, "<html>\n<h1>Forbidden</h1>\n</html>");
                }
            }
        }
    }

    private static void send(Socket socket, int type, int flags, int stream, String payload) throws IOException {
        ByteBuffer frame = ByteBuffer.allocate(9 + payload.length());
        frame.putInt((payload.length() << 8) | type).put((byte) flags).putInt(stream).put(payload.getBytes(US_ASCII));
        socket.getOutputStream().write(frame.array());
    }
}
