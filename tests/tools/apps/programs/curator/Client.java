import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/** Client HOSTS PATH plain|curator[-defaults]: a library's user, as tests/tools/apps/libraries.py describes it. */
public class Client {
    public static void main(String[] arguments) throws Exception {
        String hosts = arguments[0], path = arguments[1], kind = arguments[2];
        Callable<String> work = kind.startsWith("plain") ? new Plain(hosts, path, kind) : curator(hosts, path, kind);
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); lines.nextLine()) {
            try {
                System.out.println("ok " + work.call());
            } catch (Exception error) {
                System.out.println("failed " + error);
            }
        }
        System.exit(0);
    }

    /** Draws its numbers under a lock, so a lock without an owner stops it. */
    static Callable<String> curator(String hosts, String path, String kind) {
        CuratorFramework client = Connect.curator(hosts, kind);
        CuratorCache cache = CuratorCache.build(client, path, CuratorCache.Options.SINGLE_NODE_CACHE);
        cache.start();
        return () -> {
            var lock = new InterProcessMutex(client, path + "/lock");
            if (!lock.acquire(5, TimeUnit.SECONDS)) throw new IllegalStateException("the lock is taken");
            try {
                String number = client.create().withMode(CreateMode.PERSISTENT_SEQUENTIAL).forPath(path + "/n");
                long session = client.getZookeeperClient().getZooKeeper().getSessionId();
                return number + " " + new String(cache.get(path).orElseThrow().getData()) + " " + session;
            } finally {
                lock.release();
            }
        };
    }

    /** ZooKeeper's own client. Its user must begin a new session if the old one has expired. */
    static class Plain implements Callable<String> {
        final String hosts, path, kind;
        volatile boolean stale;
        final Watcher watcher = event -> { if (event.getPath() != null) stale = true; };
        ZooKeeper client;
        String cached;

        Plain(String hosts, String path, String kind) {
            this.hosts = hosts;
            this.path = path;
            this.kind = kind;
        }

        public String call() throws Exception {
            if (client == null || !client.getState().isAlive()) {
                client = Connect.plain(hosts, watcher, kind);
                stale = true;
            }
            if (stale) {
                stale = false;
                cached = null;
            }
            if (cached == null) cached = new String(client.getData(path, true, null));
            String number = client.create(path + "/n", null, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT_SEQUENTIAL);
            return number + " " + cached + " " + client.getSessionId();
        }
    }
}
