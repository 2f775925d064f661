import java.io.BufferedReader;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import org.apache.zookeeper.KeeperException;

/** The line protocol of ../README.md, for all drivers in Java. */
abstract class Driver {
    /** Carries out a command and returns its result. */
    abstract String execute(String command, String path, byte[] data, int count) throws Exception;

    static void configureTls(String[] args) throws IOException {
        if (args.length > 2) {
            try (InputStream file = new FileInputStream(args[2] + "/client.cfg")) {
                System.getProperties().load(file);
            }
        }
    }

    void serve() throws IOException {
        System.out.println("ok");
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = (line + " 0 0").split(" ");
            try {
                byte[] data = new byte[Integer.parseInt(words[2])];
                System.out.println("ok " + execute(words[0], words[1], data, Integer.parseInt(words[3])));
            } catch (Exception failure) {
                System.out.println("error " + code(failure));
            }
        }
        System.exit(0);
    }

    private static String code(Exception failure) {
        for (Throwable cause = failure; cause != null; cause = cause.getCause()) {
            if (cause instanceof KeeperException refusal) {
                return String.valueOf(refusal.code().intValue());
            }
        }
        failure.printStackTrace();
        return failure.getClass().getSimpleName();
    }
}
