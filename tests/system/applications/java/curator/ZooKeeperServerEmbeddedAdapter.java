package org.apache.curator.test;

import java.io.File;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.TimeUnit;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;

/**
 * Starts a zkd server for a test of Curator.
 *
 * <p>It stands before curator-test on the class path, whose class of this name starts an Apache server inside of the
 * test's own process. The system property "server.command" is the command, with a space between its words; the
 * configuration file is added. The servers' output goes to files in the directory "server.logs".
 */
public class ZooKeeperServerEmbeddedAdapter implements ZooKeeperMainFace {
    private static final long START_MS = 60_000;
    private static final long POLL_MS = 5;
    /** System properties that tests set for the server. */
    private static final List<String> FOR_SERVERS = List.of(
            "zookeeper.extendedTypesEnabled", "zookeeper.DigestAuthenticationProvider.superDigest",
            "znode.container.checkIntervalMs", "readonlymode.enabled");

    private Process process;
    private int port;

    @Override
    public void start(QuorumPeerConfigBuilder builder) {
        try {
            Properties settings = builder.buildProperties();
            port = Integer.parseInt(settings.getProperty("clientPort"));
            if (port == 0) {
                port = InstanceSpec.getRandomPort();
                settings.setProperty("clientPort", Integer.toString(port));
            }
            settings.setProperty("admin.enableServer", "false");
            settings.setProperty("4lw.commands.whitelist", "*");
            settings.setProperty("reconfigEnabled", Boolean.toString(QuorumPeerConfig.isReconfigEnabled()));
            List<String> command = new ArrayList<>(List.of(System.getProperty("server.command").split(" ")));
            for (String name : FOR_SERVERS) {
                String value = System.getProperty(name);
                if (value != null) {
                    settings.setProperty(name.replaceFirst("^zookeeper\\.", ""), value);
                }
            }
            Path file = Files.createDirectories(Path.of(settings.getProperty("dataDir"))).resolve("zoo.cfg");
            try (OutputStream out = Files.newOutputStream(file)) {
                settings.store(out, null);
            }
            command.add(file.toString());
            File log = File.createTempFile("server-" + port + "-", ".log", new File(System.getProperty("server.logs")));
            process = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(log).start();
            waitUntilReady(settings.stringPropertyNames().stream().anyMatch(key -> key.startsWith("server.")));
        } catch (Exception failure) {
            kill();
            throw new FailedServerStartException(failure);
        }
    }

    /** A member of an ensemble is ready when it accepts connections: it may be the first, and have nobody to elect. */
    private void waitUntilReady(boolean isMember) throws Exception {
        long deadline = System.currentTimeMillis() + START_MS;
        while (true) {
            try (Socket socket = new Socket()) {
                socket.connect(new InetSocketAddress("127.0.0.1", port), 1000);
                socket.getOutputStream().write("srvr".getBytes(StandardCharsets.US_ASCII));
                String answer = new String(socket.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
                if (isMember || answer.contains("Mode: ")) {
                    return;
                }
            } catch (IOException notYet) {
                // It does not listen yet.
            }
            if (!process.isAlive()) {
                throw new IOException("the server has ended with exit code " + process.exitValue());
            }
            if (System.currentTimeMillis() > deadline) {
                throw new IOException("the server does not serve");
            }
            Thread.sleep(POLL_MS);
        }
    }

    @Override
    public int getClientPort() {
        return port;
    }

    @Override
    public void kill() {
        if (process != null) {
            process.destroyForcibly();
            awaitEnd();
        }
    }

    @Override
    public void close() {
        if (process != null) {
            process.destroy();
            awaitEnd();
        }
    }

    private void awaitEnd() {
        try {
            if (!process.waitFor(START_MS, TimeUnit.MILLISECONDS)) {
                throw new IllegalStateException("the server does not stop");
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }
}
