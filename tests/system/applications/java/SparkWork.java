import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.spark.SparkConf;
import org.apache.spark.api.java.JavaSparkContext;

/** Registers one application after the other and lets each count numbers. SparkWork MASTER-URL SPARK-HOME */
class SparkWork {
    static final int NUMBERS = 1000;

    static volatile boolean isOver = false;

    public static void main(String[] arguments) throws Exception {
        Thread worker = new Thread(() -> {
            try {
                for (int count = 0; !isOver; count++) {
                    runApplication("application-" + count, arguments[0], arguments[1]);
                    System.out.println("done finished application");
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
    }

    static void runApplication(String name, String master, String home) {
        SparkConf settings = new SparkConf().setAppName(name).setMaster(master).setSparkHome(home)
                .set("spark.driver.host", "127.0.0.1").set("spark.ui.enabled", "false").set("spark.executor.memory", "512m")
                .set("spark.cores.max", "1");
        try (JavaSparkContext context = new JavaSparkContext(settings)) {
            var numbers = IntStream.range(0, NUMBERS).boxed().collect(Collectors.toList());
            long found = context.parallelize(numbers, 2).count();
            if (found != NUMBERS) {
                throw new AssertionError("of " + NUMBERS + " numbers, " + found + " were counted");
            }
        }
    }
}
