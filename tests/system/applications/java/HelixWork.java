import java.util.List;
import org.apache.helix.HelixAdmin;
import org.apache.helix.HelixManager;
import org.apache.helix.HelixManagerFactory;
import org.apache.helix.InstanceType;
import org.apache.helix.NotificationContext;
import org.apache.helix.manager.zk.ZKHelixAdmin;
import org.apache.helix.model.ExternalView;
import org.apache.helix.model.InstanceConfig;
import org.apache.helix.model.Message;
import org.apache.helix.model.OnlineOfflineSMD;
import org.apache.helix.participant.statemachine.StateModel;
import org.apache.helix.participant.statemachine.StateModelFactory;
import org.apache.helix.participant.statemachine.StateModelInfo;
import org.apache.helix.participant.statemachine.Transition;

/**
 * Three instances take over the partitions of new resources all the time. HelixWork ZOOKEEPER-SERVERS CLUSTER
 *
 * <p>Prints "ready" when the cluster exists, so that controllers can start. Prints "done resource" each time that all
 * partitions of a resource are online and the resource has been deleted.
 */
public class HelixWork {
    static final int PARTITIONS = 6;
    static final int REPLICAS = 2;
    static final long PATIENCE_MS = 240_000;

    static volatile boolean isOver = false;

    public static void main(String[] arguments) throws Exception {
        String servers = arguments[0];
        String cluster = arguments[1];
        HelixAdmin admin = new ZKHelixAdmin.Builder().setZkAddress(servers).build();
        admin.addCluster(cluster);
        admin.addStateModelDef(cluster, OnlineOfflineSMD.name, OnlineOfflineSMD.build());
        for (String name : List.of("instance_1", "instance_2", "instance_3")) {
            admin.addInstance(cluster, new InstanceConfig(name));
            HelixManager manager = HelixManagerFactory.getZKHelixManager(cluster, name, InstanceType.PARTICIPANT, servers);
            manager.getStateMachineEngine().registerStateModelFactory(OnlineOfflineSMD.name, new Partitions());
            manager.connect();
        }
        System.out.println("ready");
        Thread worker = new Thread(() -> {
            try {
                for (int count = 0; !isOver; count++) {
                    addResource(admin, cluster, "resource-" + count);
                    System.out.println("done resource");
                }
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
        System.exit(0);
    }

    static void addResource(HelixAdmin admin, String cluster, String name) throws Exception {
        admin.addResource(cluster, name, PARTITIONS, OnlineOfflineSMD.name, "FULL_AUTO");
        admin.rebalance(cluster, name, REPLICAS);
        long deadline = System.currentTimeMillis() + PATIENCE_MS;
        while (!isOnline(admin.getResourceExternalView(cluster, name))) {
            if (System.currentTimeMillis() > deadline) {
                throw new AssertionError(name + " is not online: " + admin.getResourceExternalView(cluster, name));
            }
            Thread.sleep(10);
        }
        admin.dropResource(cluster, name);
    }

    static boolean isOnline(ExternalView view) {
        return view != null && view.getPartitionSet().size() == PARTITIONS && view.getPartitionSet().stream().allMatch(
                partition -> view.getStateMap(partition).values().stream().filter("ONLINE"::equals).count() == REPLICAS);
    }

    static class Partitions extends StateModelFactory<Partition> {
        @Override
        public Partition createNewStateModel(String resource, String partition) {
            return new Partition();
        }
    }

    /** Helix calls these methods by their names. An application would open and close its files here. */
    @StateModelInfo(initialState = "OFFLINE", states = {"OFFLINE", "ONLINE", "DROPPED"})
    public static class Partition extends StateModel {
        @Transition(from = "OFFLINE", to = "ONLINE")
        public void onBecomeOnlineFromOffline(Message message, NotificationContext context) {}

        @Transition(from = "ONLINE", to = "OFFLINE")
        public void onBecomeOfflineFromOnline(Message message, NotificationContext context) {}

        @Transition(from = "OFFLINE", to = "DROPPED")
        public void onBecomeDroppedFromOffline(Message message, NotificationContext context) {}
    }
}
