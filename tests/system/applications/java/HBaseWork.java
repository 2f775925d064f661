import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Get;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Scan;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.client.TableDescriptor;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.util.Bytes;

/**
 * Writes and reads rows, and creates and deletes tables, all the time. HBaseWork ZOOKEEPER-SERVERS
 *
 * <p>Prints "done row" and "done table". When its input ends, it fails if an acknowledged row is missing.
 */
class HBaseWork {
    static final byte[] FAMILY = Bytes.toBytes("f");
    static final byte[] COLUMN = Bytes.toBytes("c");
    static final TableName ROWS = TableName.valueOf("rows");
    static final long PAUSE_MS = 20;

    static volatile boolean isOver = false;

    public static void main(String[] arguments) throws Exception {
        Configuration configuration = HBaseConfiguration.create();
        configuration.set("hbase.zookeeper.quorum", arguments[0]);
        // Many short attempts, so that a pause ends soon after the servers are ready.
        configuration.setInt("hbase.client.pause", 50);
        configuration.setInt("hbase.client.retries.number", 100);
        configuration.setInt("hbase.client.operation.timeout", 240_000);
        try (Connection connection = ConnectionFactory.createConnection(configuration); Admin admin = connection.getAdmin()) {
            byte[][] splits = {Bytes.toBytes("2"), Bytes.toBytes("4"), Bytes.toBytes("6")};
            admin.createTable(describe(ROWS), splits);
            Thread writer = start(() -> writeRows(connection));
            Thread creator = start(() -> createTables(admin));
            while (System.in.read() >= 0) {
                // Whoever started this program ends it by closing its input.
            }
            isOver = true;
            writer.join();
            creator.join();
        }
    }

    interface Task {
        void run() throws Exception;
    }

    static Thread start(Task task) {
        Thread thread = new Thread(() -> {
            try {
                task.run();
            } catch (Throwable failure) {
                failure.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        });
        thread.start();
        return thread;
    }

    static TableDescriptor describe(TableName name) {
        return TableDescriptorBuilder.newBuilder(name).setColumnFamily(ColumnFamilyDescriptorBuilder.of(FAMILY)).build();
    }

    static void writeRows(Connection connection) throws Exception {
        try (Table table = connection.getTable(ROWS)) {
            int count = 0;
            for (; !isOver; count++) {
                // Reversed, so that neighbours are in different regions.
                byte[] row = Bytes.toBytes(new StringBuilder().append(count).reverse().append('-').append(count).toString());
                table.put(new Put(row).addColumn(FAMILY, COLUMN, Bytes.toBytes(count)));
                int found = Bytes.toInt(table.get(new Get(row)).getValue(FAMILY, COLUMN));
                if (found != count) {
                    throw new AssertionError("row " + count + " was written, and has the value " + found);
                }
                System.out.println("done row");
                Thread.sleep(PAUSE_MS);
            }
            int found = 0;
            for (var ignored : table.getScanner(new Scan())) {
                found++;
            }
            if (found != count) {
                throw new AssertionError(count + " rows were written, and the table has " + found);
            }
        }
    }

    static void createTables(Admin admin) throws Exception {
        for (int count = 0; !isOver; count++) {
            TableName name = TableName.valueOf("table-" + count);
            admin.createTable(describe(name));
            if (!List.of(admin.listTableNames()).contains(name)) {
                throw new AssertionError(name + " was created and is not there");
            }
            admin.disableTable(name);
            admin.deleteTable(name);
            System.out.println("done table");
            Thread.sleep(PAUSE_MS);
        }
    }
}
