import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooKeeper;

/**
 * Groups of clients with the library's defaults. Each line of input gets the answer "ok NUMBER".
 *
 * "open GROUP HOSTS TIMEOUT COUNT" connects idle clients.
 * "spread" lets each client read at a random moment, so that the pings of idle clients are not in step.
 * "at GROUP SERVER" counts the clients that are connected to "/ADDRESS", or through a name to "NAME/ADDRESS".
 * "count GROUP" waits until each client has written or has lost its session, and counts the sessions that are left.
 */
public class Sessions {
    static final Map<String, List<ZooKeeper>> groups = new HashMap<>();
    static final ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();

    public static void main(String[] arguments) throws Exception {
        try (var input = new Scanner(System.in)) {
            while (input.hasNext()) {
                long number = switch (input.next()) {
                    case "open" -> open(input);
                    case "spread" -> spread();
                    case "at" -> countConnected(input.next(), input.next());
                    default -> count(input.next());
                };
                System.out.println("ok " + number);
            }
        } finally {
            timer.shutdownNow();
        }
    }

    static int open(Scanner input) throws Exception {
        String group = input.next(), hosts = input.next();
        int timeout = input.nextInt(), count = input.nextInt();
        var clients = new ArrayList<ZooKeeper>();
        for (int number = 0; number < count; number++) {
            var client = new ZooKeeper(hosts, timeout, event -> {});
            clients.add(client);
            if (number % 10 == 0) canWrite(client); // so that only a few clients connect at a time
        }
        groups.put(group, clients);
        return count(group);
    }

    static long spread() throws Exception {
        long longest = 0;
        for (var clients : groups.values()) {
            for (var client : clients) {
                long delay = ThreadLocalRandom.current().nextLong(client.getSessionTimeout() / 3 + 1);
                timer.schedule(() -> read(client), delay, TimeUnit.MILLISECONDS);
                longest = Math.max(longest, delay);
            }
        }
        timer.schedule(() -> {}, longest, TimeUnit.MILLISECONDS).get();
        return longest;
    }

    static long countConnected(String group, String server) {
        return groups.get(group).stream().filter(client -> client.toString().matches(".* remoteserver:\\S*\\Q" + server + ":\\E.*")).count();
    }

    static int count(String group) throws Exception {
        // After an election on a busy machine, a client's first write can make it connect again. Let all do that at the same time.
        for (var client : groups.get(group)) client.setData("/", null, -1, (code, path, context, stat) -> {}, null);
        int left = 0;
        for (var client : groups.get(group)) {
            if (canWrite(client)) left++;
        }
        return left;
    }

    static void read(ZooKeeper client) {
        client.exists("/", false, (code, path, context, stat) -> {}, null);
    }

    /** Only a write proves that the leader still knows the session. */
    static boolean canWrite(ZooKeeper client) throws Exception {
        while (true) {
            try {
                client.setData("/", null, -1);
                return true;
            } catch (KeeperException.SessionExpiredException lost) {
                return false;
            } catch (KeeperException.ConnectionLossException | KeeperException.SessionMovedException again) {
                continue;
            }
        }
    }
}
