import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;

/** Apache's Java client, from 3.4 on. */
final class ApacheDriver extends Driver {
    static final Watcher WATCHER = event -> {
        if (event.getPath() != null) {
            System.out.println("fired " + event.getPath());
        }
    };

    private final ZooKeeper client;

    ApacheDriver(ZooKeeper client) {
        this.client = client;
    }

    public static void main(String[] args) throws Exception {
        configureTls(args);
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(args[0], Integer.parseInt(args[1]), event -> {
            if (event.getState() == Watcher.Event.KeeperState.SyncConnected) {
                connected.countDown();
            } else {
                System.out.println("disconnected");
            }
        });
        connected.await();
        new ApacheDriver(client).serve();
    }

    @Override
    String execute(String command, String path, byte[] data, int count) throws Exception {
        switch (command) {
            case "create" -> client.create(path, data, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
            case "ephemeral" -> client.create(path, data, Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
            case "multi" -> client.multi(List.of(Op.create(path, data, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT)));
            case "set" -> client.setData(path, data, -1);
            case "exists" -> client.exists(path, WATCHER);
            case "reads", "writes" -> pipeline(command.equals("writes"), path, data, count);
            case "get" -> {
                return String.valueOf(client.getData(path, WATCHER, null).length);
            }
            default -> throw new IllegalArgumentException(command);
        }
        return "";
    }

    private void pipeline(boolean writes, String path, byte[] data, int count) throws Exception {
        BlockingQueue<Integer> codes = new LinkedBlockingQueue<>();
        for (int i = 0; i < count; i++) {
            if (writes) {
                client.setData(path, data, -1, (code, at, context, stat) -> codes.add(code), null);
            } else {
                client.getData(path, false, (code, at, context, value, stat) -> codes.add(code), null);
            }
        }
        for (int i = 0; i < count; i++) {
            int code = codes.take();
            if (code != 0) {
                throw KeeperException.create(KeeperException.Code.get(code));
            }
        }
    }
}
