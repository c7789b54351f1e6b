import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.util.Collection;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ConnectStringParser;
import org.apache.zookeeper.client.HostProvider;
import org.apache.zookeeper.client.StaticHostProvider;

/**
 * A ZooKeeper client that does not wait for a dead host. Copy this file into your program.
 *
 * A host is dead if it accepts no TCP connection. A slow server still does, so its clients stay. The price is two reads a second,
 * and a server must answer a new connection within a fifteenth of the session timeout.
 */
public final class Impatient implements HostProvider {
    private final HostProvider all;
    private volatile InetSocketAddress tried, connected, dead;

    public static ZooKeeper connect(String hosts, int sessionMs, Watcher watcher) throws IOException {
        var provider = new Impatient(hosts);
        var client = new ZooKeeper(hosts, sessionMs, watcher, false, provider);
        var guard = new Thread(() -> provider.guard(client, hosts), "zookeeper-guard");
        guard.setDaemon(true);
        guard.start();
        return client;
    }

    private Impatient(String hosts) {
        all = new StaticHostProvider(new ConnectStringParser(hosts).getServerAddresses());
    }

    /** Ends the connection if the server is silent and its host is dead. The client then takes its session to the next host. */
    private void guard(ZooKeeper client, String hosts) {
        while (client.getState().isAlive()) {
            try {
                Thread.sleep(500);
                var host = connected;
                if (host == null) continue;
                var answered = ask(client);
                while (!answered.await(500, TimeUnit.MILLISECONDS) && host == connected) {
                    if (!accepts(host, 1000)) {
                        dead = host;
                        client.updateServerList(hosts);
                        ask(client); // wakes the client's own thread
                    }
                }
            } catch (IOException closing) {
                continue;
            } catch (InterruptedException end) {
                return;
            }
        }
    }

    private static CountDownLatch ask(ZooKeeper client) {
        var answered = new CountDownLatch(1);
        client.exists("/", false, (code, path, context, stat) -> answered.countDown(), null);
        return answered;
    }

    private static boolean accepts(InetSocketAddress host, int milliseconds) {
        try (var probe = new Socket()) {
            probe.connect(host, milliseconds);
            return true;
        } catch (IOException no) {
            return false;
        }
    }

    /** The client divides its session timeout by this number, and waits so long for one host. */
    @Override
    public int size() {
        return 15;
    }

    /** The client itself sleeps up to a second before each attempt. */
    @Override
    public InetSocketAddress next(long spinDelay) {
        connected = null;
        var host = all.next(0);
        tried = accepts(host, 250) ? host : all.next(0);
        return tried;
    }

    @Override
    public void onConnected() {
        connected = tried;
    }

    /** The client ends its connection if this is true. The names stay, also if Curator offers addresses. */
    @Override
    public boolean updateServerList(Collection<InetSocketAddress> hosts, InetSocketAddress current) {
        return dead != null && dead == connected;
    }
}
