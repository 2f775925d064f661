import java.util.concurrent.Callable;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.*;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.CreateMode;

/** Curator with its four caches, its mutex and its leader latch. */
final class CuratorDriver extends Driver {
    private final CuratorFramework client;

    private CuratorDriver(CuratorFramework client) {
        this.client = client;
    }

    public static void main(String[] args) throws Exception {
        configureTls(args);
        int timeout = Integer.parseInt(args[1]);
        // With this policy, a refusal that Curator takes for a transient error shows as a hang.
        CuratorFramework client = CuratorFrameworkFactory.newClient(args[0], timeout, timeout, new RetryForever(100));
        client.getConnectionStateListenable().addListener((source, state) -> {
            if (!state.isConnected()) {
                System.out.println("disconnected");
            }
        });
        client.start();
        client.blockUntilConnected();
        new CuratorDriver(client).serve();
    }

    @Override
    String execute(String command, String path, byte[] data, int count) throws Exception {
        switch (command) {
            case "create" -> client.create().forPath(path, data);
            case "ephemeral" -> client.create().withMode(CreateMode.EPHEMERAL).forPath(path, data);
            case "multi" -> client.transaction().forOperations(client.transactionOp().create().forPath(path, data));
            case "set" -> client.setData().forPath(path, data);
            case "exists" -> client.checkExists().usingWatcher(ApacheDriver.WATCHER).forPath(path);
            case "cache" -> startCaches(path);
            case "lock" -> acquireInBackground(() -> {
                new InterProcessMutex(client, path).acquire();
                return path;
            });
            case "latch" -> acquireInBackground(() -> {
                LeaderLatch latch = new LeaderLatch(client, path);
                latch.start();
                latch.await();
                return path;
            });
            default -> {
                return new ApacheDriver(client.getZookeeperClient().getZooKeeper()).execute(command, path, data, count);
            }
        }
        return "";
    }

    private static void acquireInBackground(Callable<String> acquire) {
        new Thread(() -> {
            try {
                System.out.println("acquired " + acquire.call());
            } catch (Exception failure) {
                failure.printStackTrace();
            }
        }).start();
    }

    // Many applications still use the deprecated caches, which set a new watch after each event.
    @SuppressWarnings("deprecation")
    private void startCaches(String path) throws Exception {
        CuratorCache cache = CuratorCache.build(client, path);
        cache.listenable().addListener((type, before, after) -> report("CuratorCache", after));
        cache.start();
        NodeCache node = new NodeCache(client, path);
        node.getListenable().addListener(() -> report("NodeCache", node.getCurrentData()));
        node.start();
        TreeCache tree = new TreeCache(client, path);
        tree.getListenable().addListener((source, event) -> report("TreeCache", event.getData()));
        tree.start();
        PathChildrenCache children = new PathChildrenCache(client, ZKPaths.getPathAndNode(path).getPath(), true);
        children.getListenable().addListener((source, event) -> report("PathChildrenCache", event.getData()));
        children.start();
    }

    private static void report(String cache, ChildData znode) {
        if (znode != null) {
            System.out.println("cached " + cache + " " + znode.getData().length);
        }
    }
}
