import org.apache.solr.embedded.JettyConfig;
import org.apache.solr.embedded.JettySolrRunner;

/** Node HOME PORT: a node of SolrCloud, if -DzkHost is set. Maven Central has Solr's jars, but not its start script. */
public class Node {
    public static void main(String[] arguments) throws Exception {
        new JettySolrRunner(arguments[0], JettyConfig.builder().setPort(Integer.parseInt(arguments[1])).build()).start();
        Thread.currentThread().join();
    }
}
