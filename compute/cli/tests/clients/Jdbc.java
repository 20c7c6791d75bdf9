import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;

/** Asks what a database tool asks. The arguments are the URL, the user and the password. */
public class Jdbc {
    public static void main(String[] arguments) throws SQLException {
        try (var connection = DriverManager.getConnection(arguments[0], arguments[1], arguments[2])) {
            var metadata = connection.getMetaData();
            metadata.getDatabaseProductName();
            print("tables", metadata.getTables(null, null, "%", null), "TABLE_NAME");
            print("columns", metadata.getColumns(null, null, "visits", "%"), "COLUMN_NAME");
            print("keys", metadata.getPrimaryKeys(null, null, "visits"), "COLUMN_NAME");
            print("statement", connection.createStatement().executeQuery("SELECT * FROM visits ORDER BY 1"), "Page");
            try (var prepared = connection.prepareStatement("SELECT day FROM visits WHERE seconds > ? AND page <> ?")) {
                prepared.setLong(1, 10);
                prepared.setString(2, "z");
                print("prepared", prepared.executeQuery(), "day");
            }
            try {
                connection.createStatement().executeUpdate("COPY visits TO 'copy.csv'");
            } catch (SQLException refusal) {
                System.out.println("refused");
            }
        }
    }

    static void print(String title, ResultSet rows, String column) throws SQLException {
        var line = new StringBuilder(title + ":");
        try (rows) {
            while (rows.next()) {
                line.append(" ").append(rows.getString(column));
            }
        }
        System.out.println(line);
    }
}
