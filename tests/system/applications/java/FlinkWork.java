import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.DeploymentOptions;
import org.apache.flink.configuration.GlobalConfiguration;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.datagen.source.GeneratorFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;

/**
 * Runs one job that never ends, and short ones all the time. FlinkWork CONFIGURATION-DIRECTORY
 *
 * <p>Prints "done job" for each short job with the right result. The long job numbers its records and fails for good if
 * one is missing or comes twice, so that a wrong recovery is noticed.
 */
public class FlinkWork {
    static final int NUMBERS = 1000;
    static final long RETRY_MS = 100;

    static volatile boolean isOver = false;

    public static void main(String[] arguments) throws Exception {
        Configuration configuration = GlobalConfiguration.loadConfiguration(arguments[0]);
        configuration.set(DeploymentOptions.TARGET, "remote");
        startLongJob(new StreamExecutionEnvironment(configuration));
        Thread worker = new Thread(() -> {
            try {
                while (!isOver) {
                    runShortJob(configuration);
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

    static void runShortJob(Configuration configuration) throws InterruptedException {
        int found;
        try {
            found = new StreamExecutionEnvironment(configuration).fromSequence(1, NUMBERS).executeAndCollect(2 * NUMBERS).size();
        } catch (Exception failure) {
            // A job manager that stops leading refuses new jobs.
            failure.printStackTrace();
            Thread.sleep(RETRY_MS);
            return;
        }
        if (found != NUMBERS) {
            throw new AssertionError("of " + NUMBERS + " numbers, " + found + " came back");
        }
        System.out.println("done job");
    }

    static void startLongJob(StreamExecutionEnvironment environment) throws Exception {
        environment.setParallelism(1);
        GeneratorFunction<Long, Long> same = number -> number;
        environment
                .fromSource(new DataGeneratorSource<>(same, Long.MAX_VALUE, RateLimiterStrategy.perSecond(100), Types.LONG),
                        WatermarkStrategy.noWatermarks(), "numbers")
                .keyBy(number -> 0, Types.INT)
                .map(new ExpectNext())
                .sinkTo(new DiscardingSink<>());
        environment.executeAsync("numbers");
    }

    /** The expected number is part of each checkpoint, as is the position of the source. */
    public static class ExpectNext extends RichMapFunction<Long, Long> {
        private transient ValueState<Long> expected;

        @Override
        public void open(OpenContext context) {
            expected = getRuntimeContext().getState(new ValueStateDescriptor<>("expected", Types.LONG));
        }

        @Override
        public Long map(Long number) throws Exception {
            long next = expected.value() == null ? 0 : expected.value();
            if (number != next) {
                throw new AssertionError("WRONG NUMBER: expected " + next + ", got " + number);
            }
            expected.update(next + 1);
            return number;
        }
    }
}
