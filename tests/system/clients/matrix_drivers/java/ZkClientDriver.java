import java.util.List;
import org.I0Itec.zkclient.IZkDataListener;
import org.I0Itec.zkclient.ZkClient;
import org.I0Itec.zkclient.ZkConnection;
import org.I0Itec.zkclient.serialize.BytesPushThroughSerializer;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.ZooDefs.Ids;

/** ZkClient. It has no asynchronous calls, so those go to the Apache client inside it. */
final class ZkClientDriver extends Driver implements IZkDataListener {
    private final ZkConnection connection;
    private final ZkClient client;

    private ZkClientDriver(String servers, int timeout) {
        connection = new ZkConnection(servers, timeout);
        client = new ZkClient(connection, Integer.MAX_VALUE, new BytesPushThroughSerializer()) {
            @Override
            public void process(WatchedEvent event) {
                if (event.getState() != Event.KeeperState.SyncConnected) {
                    System.out.println("disconnected");
                }
                ApacheDriver.WATCHER.process(event);
                super.process(event);
            }
        };
    }

    public static void main(String[] args) throws Exception {
        new ZkClientDriver(args[0], Integer.parseInt(args[1])).serve();
    }

    @Override
    String execute(String command, String path, byte[] data, int count) throws Exception {
        switch (command) {
            case "create" -> client.createPersistent(path, data);
            case "ephemeral" -> client.createEphemeral(path, data);
            case "multi" -> client.multi(List.of(Op.create(path, data, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT)));
            case "set" -> client.writeData(path, data);
            case "exists" -> client.watchForData(path);
            case "cache" -> {
                client.subscribeDataChanges(path, this);
                handleDataChange(path, client.readData(path));
            }
            default -> {
                return new ApacheDriver(connection.getZookeeper()).execute(command, path, data, count);
            }
        }
        return "";
    }

    @Override
    public void handleDataChange(String path, Object data) {
        System.out.println("cached IZkDataListener " + ((byte[]) data).length);
    }

    @Override
    public void handleDataDeleted(String path) {}
}
