import java.nio.charset.StandardCharsets;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;

/**
 * Writes and reads files all the time. HdfsWork, with the configuration in its class path
 *
 * <p>Prints "done file" for each. When its input ends, it fails if one is missing.
 */
class HdfsWork {
    static final long PAUSE_MS = 20;
    static final Path DIRECTORY = new Path("/files");

    static volatile boolean isOver = false;

    public static void main(String[] arguments) throws Exception {
        Thread worker = new Thread(() -> {
            try (FileSystem files = FileSystem.get(new Configuration())) {
                writeFiles(files);
            } catch (Throwable failure) {
                failure.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        });
        worker.start();
        while (System.in.read() >= 0) {
            // Whoever started this program ends it by closing its input.
        }
        isOver = true;
        worker.join();
    }

    static void writeFiles(FileSystem files) throws Exception {
        int count = 0;
        for (; !isOver; count++) {
            Path file = new Path(DIRECTORY, Integer.toString(count));
            byte[] text = ("file " + count).getBytes(StandardCharsets.UTF_8);
            try (var out = files.create(file, true)) {
                out.write(text);
            }
            try (var in = files.open(file)) {
                String found = new String(in.readAllBytes(), StandardCharsets.UTF_8);
                if (!found.equals("file " + count)) {
                    throw new AssertionError(file + " was written, and has the text " + found);
                }
            }
            System.out.println("done file");
            Thread.sleep(PAUSE_MS);
        }
        int found = files.listStatus(DIRECTORY).length;
        if (found != count) {
            throw new AssertionError(count + " files were written, and " + found + " are there");
        }
    }
}
