import java.nio.charset.StandardCharsets;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.AsyncCallback.StatCallback;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.Stat;

/**
 * Java and Curator clients for support/steady_clients.py, which describes what they do and print.
 *
 * Arguments: NAME HOST:PORT for each client.  A client whose name begins with "curator" uses Curator and competes for a LeaderLatch.
 */
public class SteadyClients {
    private static final int SESSION_MS = 30000, WRITES_IN_FLIGHT = 4, PAUSE_MS = 20;

    public static void main(String[] args) throws Exception {
        // Failed writes are printed anyway, without a stack trace.
        System.setProperty("org.slf4j.simpleLogger.log.org.apache.curator.framework.imps", "off");
        for (int at = 0; at < args.length; at += 2) {
            Client client = args[at].startsWith("curator") ? new WithCurator(args[at], args[at + 1]) : new Plain(args[at], args[at + 1]);
            new Thread(client).start();
        }
        while (System.in.read() >= 0) continue;
        System.exit(0);
    }

    private abstract static class Client implements Runnable, Watcher {
        final String name, path;
        private final AtomicBoolean isSignalled = new AtomicBoolean(true);
        private final Semaphore changed = new Semaphore(0);
        private int number;

        Client(String name) {
            this.name = name;
            this.path = "/" + name;
        }

        /** Reads a znode and leaves a watch on it. */
        abstract byte[] read(String at, Stat stat) throws Exception;

        abstract void write(StatCallback done) throws Exception;

        void say(String words) {
            System.out.println(name + " " + words);
        }

        @Override
        public void process(WatchedEvent event) {
            if (path.equals(event.getPath())) changed.release();
            else if (event.getPath() != null) isSignalled.set(true);
        }

        @Override
        public void run() {
            try {
                for (;; Thread.sleep(PAUSE_MS)) {
                    try {
                        round();
                    } catch (KeeperException failure) {
                        say("unread " + failure.code());
                        isSignalled.set(true);
                    }
                }
            } catch (Exception failure) {
                say("crashed " + failure);
            }
        }

        private void round() throws Exception {
            Stat stat = new Stat();
            if (isSignalled.getAndSet(false)) say("signal " + new String(read("/signal", stat), StandardCharsets.UTF_8));
            changed.drainPermits();
            read(path, stat);
            say("read " + stat.getVersion());
            CountDownLatch answered = new CountDownLatch(WRITES_IN_FLIGHT);
            for (int i = 0; i < WRITES_IN_FLIGHT; i++) {
                int sent = number++;
                write((code, at, context, after) -> {
                    say(code == 0 ? "written " + sent + " " + after.getVersion() : "failed " + sent + " " + code);
                    if (code != 0) changed.release();
                    answered.countDown();
                });
            }
            answered.await();
            changed.acquire();
        }
    }

    private static final class Plain extends Client {
        private final ZooKeeper zk;

        Plain(String name, String server) throws Exception {
            super(name);
            zk = new ZooKeeper(server, SESSION_MS, event -> say("state " + event.getState()));
        }

        @Override
        byte[] read(String at, Stat stat) throws Exception {
            return zk.getData(at, this, stat);
        }

        @Override
        void write(StatCallback done) {
            zk.setData(path, new byte[1], -1, done, null);
        }
    }

    private static final class WithCurator extends Client implements LeaderLatchListener {
        private final CuratorFramework curator;

        WithCurator(String name, String server) throws Exception {
            super(name);
            // A retry would hide a failure, and might repeat a write.
            curator = CuratorFrameworkFactory.builder().connectString(server).sessionTimeoutMs(SESSION_MS)
                .retryPolicy(new RetryNTimes(0, 0)).ensembleTracker(false).build();
            curator.getConnectionStateListenable().addListener((from, state) -> say("state " + state));
            curator.start();
            curator.blockUntilConnected();
            LeaderLatch latch = new LeaderLatch(curator, "/latch", name);
            latch.addListener(this);
            latch.start();
        }

        @Override
        byte[] read(String at, Stat stat) throws Exception {
            return curator.getData().storingStatIn(stat).usingWatcher(this).forPath(at);
        }

        @Override
        void write(StatCallback done) throws Exception {
            curator.setData().inBackground((from, event) -> done.processResult(event.getResultCode(), path, null, event.getStat()))
                .forPath(path, new byte[1]);
        }

        @Override
        public void isLeader() {
            say("latch gained");
        }

        @Override
        public void notLeader() {
            say("latch lost");
        }
    }
}
