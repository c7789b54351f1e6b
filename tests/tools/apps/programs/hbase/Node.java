import java.io.IOException;
import java.util.Scanner;
import java.util.StringJoiner;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.LocalHBaseCluster;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Result;
import org.apache.hadoop.hbase.client.ResultScanner;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;

/**
 * Node SETTINGS: a master, a region server and a client. Maven Central has HBase's jars, but not its start script.
 * It answers each line "create TABLE", "put TABLE ROW" or "scan TABLE" with "ok ..." or "failed ...".
 */
public class Node {
    static final byte[] FAMILY = {'f'};

    public static void main(String[] arguments) throws Exception {
        Configuration settings = HBaseConfiguration.create();
        settings.addResource(new Path(arguments[0]));
        new LocalHBaseCluster(settings, 1, 1).startup();
        Connection connection = ConnectionFactory.createConnection(settings);
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
            String[] words = lines.nextLine().split(" ");
            try (Table table = connection.getTable(TableName.valueOf(words[1]))) {
                String rows = "";
                switch (words[0]) {
                    case "create" -> create(connection, table.getName());
                    case "put" -> table.put(new Put(words[2].getBytes()).addColumn(FAMILY, FAMILY, FAMILY));
                    default -> rows = scan(table);
                }
                System.out.println("ok " + rows);
            } catch (Exception error) {
                System.out.println("failed " + error.toString().lines().findFirst().orElse(""));
            }
        }
        System.exit(0);
    }

    static void create(Connection connection, TableName name) throws IOException {
        try (Admin admin = connection.getAdmin()) {
            if (admin.tableExists(name)) return;
            admin.createTable(TableDescriptorBuilder.newBuilder(name).setColumnFamily(ColumnFamilyDescriptorBuilder.of(FAMILY)).build());
        }
    }

    static String scan(Table table) throws IOException {
        StringJoiner rows = new StringJoiner(" ");
        try (ResultScanner scanner = table.getScanner(FAMILY)) {
            for (Result row : scanner) rows.add(new String(row.getRow()));
        }
        return rows.toString();
    }
}
