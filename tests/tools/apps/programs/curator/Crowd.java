import java.util.concurrent.Callable;
import java.util.concurrent.locks.LockSupport;
import org.apache.curator.framework.CuratorFramework;
import org.apache.zookeeper.ZooKeeper;

/** Crowd HOSTS PATH KIND COUNT MILLISECONDS: many clients that write, and rest so long. Each write prints "CLIENT SESSION". */
public class Crowd {
    public static void main(String[] arguments) throws Exception {
        int count = Integer.parseInt(arguments[3]), rest = Integer.parseInt(arguments[4]);
        for (int number = 0; number < count; number++) {
            Callable<Long> write = writer(arguments[0], arguments[1], arguments[2]);
            String name = number + " ";
            new Thread(() -> {
                while (true) {
                    try {
                        System.out.println(name + write.call());
                    } catch (Exception error) {
                        System.err.println(name + error);
                    }
                    LockSupport.parkNanos(rest * 1_000_000L);
                }
            }).start();
        }
    }

    static Callable<Long> writer(String hosts, String path, String kind) throws Exception {
        if (kind.startsWith("curator")) {
            CuratorFramework client = Connect.curator(hosts, kind);
            return () -> {
                client.setData().forPath(path, null);
                return client.getZookeeperClient().getZooKeeper().getSessionId();
            };
        }
        ZooKeeper[] client = {Connect.plain(hosts, event -> {}, kind)};
        return () -> {
            if (!client[0].getState().isAlive()) client[0] = Connect.plain(hosts, event -> {}, kind);
            client[0].setData(path, null, -1);
            return client[0].getSessionId();
        };
    }
}
