package annalsdb;

import java.net.URI;
import java.nio.file.FileSystem;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.WatchEvent;
import java.nio.file.WatchKey;
import java.nio.file.WatchService;

/**
 * PEM text in the place of a path of a {@link Profile}. An ordinary path cannot hold it: it would show the text, and
 * drop the second of two slashes.
 */
record PemText(String text) implements Path {
    @Override
    public String toString() {
        return "(PEM text)";
    }

    @Override public boolean isAbsolute() { return true; }
    @Override public Path toAbsolutePath() { return this; }
    @Override public Path normalize() { return this; }
    @Override public FileSystem getFileSystem() { throw notAFile(); }
    @Override public Path getRoot() { throw notAFile(); }
    @Override public Path getParent() { throw notAFile(); }
    @Override public int getNameCount() { throw notAFile(); }
    @Override public Path getName(int index) { throw notAFile(); }
    @Override public Path subpath(int begin, int end) { throw notAFile(); }
    @Override public boolean startsWith(Path other) { throw notAFile(); }
    @Override public boolean endsWith(Path other) { throw notAFile(); }
    @Override public Path resolve(Path other) { throw notAFile(); }
    @Override public Path relativize(Path other) { throw notAFile(); }
    @Override public URI toUri() { throw notAFile(); }
    @Override public Path toRealPath(LinkOption... options) { throw notAFile(); }
    @Override public int compareTo(Path other) { throw notAFile(); }
    @Override public Path getFileName() { throw notAFile(); }

    @Override
    public WatchKey register(WatchService watcher, WatchEvent.Kind<?>[] events, WatchEvent.Modifier... modifiers) {
        throw notAFile();
    }

    private static UnsupportedOperationException notAFile() {
        return new UnsupportedOperationException("this is PEM text, not the path of a file");
    }
}
