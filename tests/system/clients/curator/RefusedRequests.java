import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.RetryPolicy;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.api.transaction.CuratorOp;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;

/** Java and Curator clients for clients/refused_requests.py, which describes what they do and print.  Argument: HOST:PORT. */
public class RefusedRequests implements Watcher {
    private static final int SESSION_MS = 60000, WAIT_SECONDS = 30, RETRIES_MAX = 2;
    private static final byte[] EMPTY = {}, LARGE = new byte[500_000], OVERSIZED = new byte[2_000_000];

    private final String name, path, newPath;
    private final AtomicInteger retries = new AtomicInteger(), disconnections = new AtomicInteger();
    private final CountDownLatch changed = new CountDownLatch(1);
    private final CompletableFuture<Integer> answer = new CompletableFuture<>();

    private RefusedRequests(String name) {
        this.name = name;
        this.path = "/" + name;
        this.newPath = path + "-new";
    }

    public static void main(String[] args) throws Exception {
        new RefusedRequests("java").usePlainClient(args[0]);
        new RefusedRequests("curator").useCurator(args[0]);
        System.exit(0);
    }

    @Override
    public void process(WatchedEvent event) {
        if (path.equals(event.getPath())) changed.countDown();
        else if (event.getState() != Event.KeeperState.SyncConnected) disconnections.incrementAndGet();
    }

    private void usePlainClient(String server) throws Exception {
        ZooKeeper zk = new ZooKeeper(server, SESSION_MS, this);
        step("ephemeral", () -> zk.create(path, EMPTY, Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL));
        step("large create", () -> zk.create(newPath, LARGE, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT));
        step("large multi", () -> zk.multi(ops(LARGE)));
        step("first watch", () -> zk.getData(path, this, null));
        step("second watch", () -> zk.getData("/", this, null));
        step("oversized set", () -> zk.setData(path, OVERSIZED, -1));
        step("oversized multi", () -> zk.multi(ops(OVERSIZED)));
        zk.multi(ops(OVERSIZED), (code, at, context, results) -> answer.complete(code), null);
        say("oversized asynchronous multi", answer.get(WAIT_SECONDS, TimeUnit.SECONDS));
        step("small set", () -> zk.setData(path, new byte[1], 0));
        finish();
        zk.close();
    }

    private List<Op> ops(byte[] data) {
        return List.of(Op.setData(path, EMPTY, -1), Op.create(newPath, data, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT));
    }

    private void useCurator(String server) throws Exception {
        RetryPolicy policy = (count, elapsedMs, sleeper) -> retries.incrementAndGet() > 0 && count < RETRIES_MAX;
        // The ensemble tracker would take the session's only watch.
        CuratorFramework zk = CuratorFrameworkFactory.builder().connectString(server).sessionTimeoutMs(SESSION_MS)
                .connectionTimeoutMs(SESSION_MS).retryPolicy(policy).ensembleTracker(false).build();
        zk.getConnectionStateListenable().addListener((client, state) -> disconnections.addAndGet(state.isConnected() ? 0 : 1));
        zk.start();
        step("ephemeral", () -> zk.create().withMode(CreateMode.EPHEMERAL).forPath(path, EMPTY));
        step("large create", () -> zk.create().forPath(newPath, LARGE));
        step("large multi", () -> zk.transaction().forOperations(ops(zk, LARGE)));
        step("first watch", () -> zk.getData().usingWatcher(this).forPath(path));
        step("second watch", () -> zk.getData().usingWatcher(this).forPath("/"));
        step("oversized set", () -> zk.setData().forPath(path, OVERSIZED));
        step("oversized multi", () -> zk.transaction().forOperations(ops(zk, OVERSIZED)));
        zk.transaction().inBackground((client, event) -> answer.complete(event.getResultCode())).forOperations(ops(zk, OVERSIZED));
        say("oversized asynchronous multi", answer.get(WAIT_SECONDS, TimeUnit.SECONDS));
        step("small set", () -> zk.setData().withVersion(0).forPath(path, new byte[1]));
        finish();
        zk.close();
    }

    private List<CuratorOp> ops(CuratorFramework zk, byte[] data) throws Exception {
        return List.of(zk.transactionOp().setData().forPath(path, EMPTY), zk.transactionOp().create().forPath(newPath, data));
    }

    private void step(String step, Callable<?> call) throws Exception {
        try {
            call.call();
            say(step, 0);
        } catch (KeeperException failure) {
            say(step, failure.code().intValue());
        }
    }

    private void finish() throws InterruptedException {
        say("events", changed.await(WAIT_SECONDS, TimeUnit.SECONDS) ? 1 : 0);
        say("retries", retries.get());
        say("disconnections", disconnections.get());
    }

    private void say(String step, int result) {
        System.out.println(name + " " + step + ": " + result);
    }
}
