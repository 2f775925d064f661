import java.util.Properties;
import org.apache.solr.embedded.JettyConfig;
import org.apache.solr.embedded.JettySolrRunner;

/** Runs one Solr server until it is killed. SolrNode HOME PORT */
class SolrNode {
    public static void main(String[] arguments) throws Exception {
        JettyConfig config = JettyConfig.builder().setPort(Integer.parseInt(arguments[1])).build();
        try {
            new JettySolrRunner(arguments[0], new Properties(), config).start();
        } catch (Exception failure) {
            failure.printStackTrace();
            System.exit(1);  // otherwise Jetty's threads keep the process alive
        }
    }
}
