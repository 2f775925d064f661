import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.client.ZKClientConfig;

/** Writes orders under a lock, and waits until a cache has each, until standard input ends: CuratorWork SERVERS CLIENT_CFG */
public class CuratorWork {
    public static void main(String[] arguments) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(arguments[0]).namespace("apps/orders")
                .zkClientConfig(new ZKClientConfig(arguments[1])).retryPolicy(new RetryForever(100)).build();
        client.start();
        CuratorFramework root = client.usingNamespace(null);
        String broker = "/kafka/brokers/ids/" + root.getChildren().forPath("/kafka/brokers/ids").get(0);
        try {
            root.delete().forPath(broker);
            throw new AssertionError("it could delete " + broker);
        } catch (KeeperException.NoAuthException expected) {
            System.out.println("refused: " + expected.getMessage());
        }
        LinkedBlockingQueue<Object> changes = new LinkedBlockingQueue<>();
        CuratorCache cache = CuratorCache.build(client, "/placed");
        cache.listenable().addListener((type, before, after) -> changes.add(type));
        cache.start();
        Thread input = new Thread(() -> new java.util.Scanner(System.in).hasNext());
        input.setDaemon(true);
        input.start();
        InterProcessMutex lock = new InterProcessMutex(client, "/lock");
        for (int order = 0; input.isAlive(); order++) {
            lock.acquire();
            client.create().idempotent().creatingParentsIfNeeded().forPath("/placed/" + order, new byte[0]);
            lock.release();
            while (cache.get("/placed/" + order).isEmpty()) {
                if (changes.poll(60, TimeUnit.SECONDS) == null) {
                    throw new AssertionError("the cache lacks order " + order);
                }
            }
            System.out.println("done order");
            input.join(50);
        }
        client.close();
    }
}
