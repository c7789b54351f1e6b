import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.retry.RetryForever;

/**
 * Arguments: SERVERS PATH. Keeps a CuratorCache of the path, and reads another znode 20 times a second on the same connection.
 * Answers each line with the number of cached znodes, and the milliseconds of the longest read since the line before.
 */
public class CachingApplication {
    private static long longestNanos;

    public static void main(String[] arguments) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[0], new RetryForever(100));
        client.start();
        CuratorCache cache = CuratorCache.build(client, arguments[1]);
        cache.start();
        var reads = Executors.newSingleThreadScheduledExecutor();
        reads.scheduleWithFixedDelay(() -> read(client), 0, 50, TimeUnit.MILLISECONDS);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        while (lines.readLine() != null) {
            // The answer waits behind a read that is under way.
            reads.submit(() -> {
                System.out.println("ok " + cache.size() + " " + longestNanos / 1e6);
                longestNanos = 0;
            }).get();
        }
        System.exit(0);
    }

    private static void read(CuratorFramework client) {
        long began = System.nanoTime();
        try {
            client.checkExists().forPath("/");
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        longestNanos = Math.max(longestNanos, System.nanoTime() - began);
    }
}
