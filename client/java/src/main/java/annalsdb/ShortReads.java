package annalsdb;

import annalsdb.internal.ReadResponse;
import com.google.protobuf.Message;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The queries and pull patterns whose latest run was short. It is thread-safe. */
final class ShortReads {
    private static final int MAX_TEXTS = 1024;
    private static final int MAX_RESPONSE_BYTES = 64 << 10;
    /** A query that takes the server longer is worth balancing separately. */
    private static final long MAX_ELAPSED_MICROS = 2000;

    private final Set<String> texts = ConcurrentHashMap.newKeySet();

    /** Records the responses of one run. */
    final class Run {
        private final String text;
        private long bytes;

        private Run(String text) {
            this.text = text;
        }

        void add(Message response) {
            if (bytes > MAX_RESPONSE_BYTES) return;
            bytes += response.getSerializedSize();
            var part = response instanceof ReadResponse read ? read : null;
            if (bytes > MAX_RESPONSE_BYTES || part != null && part.getTrailer().getElapsedUs() > MAX_ELAPSED_MICROS) {
                texts.remove(text);
            } else if ((part == null || part.hasTrailer()) && !texts.contains(text)) {
                if (texts.size() >= MAX_TEXTS) texts.clear();
                if (text.length() <= Multiplexer.MAX_REQUEST_BYTES) texts.add(text);
            }
        }
    }

    boolean contains(String text) {
        return texts.contains(text);
    }

    Run start(String text) {
        return new Run(text);
    }
}
