import java.nio.file.*;
import java.sql.*;

/** pgJDBC: the metadata that tools read, batches, generated keys, fetch sizes, updatable results. */
public class WithJdbc {
    public static void main(String[] arguments) throws Exception {
        String url = "jdbc:postgresql://127.0.0.1:" + System.getenv("PGPORT") + "/shardforge";
        try (Connection db = DriverManager.getConnection(url, "shardforge", System.getenv("PGPASSWORD"))) {
            db.createStatement().execute(Files.readString(Path.of("schema.sql")));
            describe(db.getMetaData());
            work(db);
        }
    }

    static void describe(DatabaseMetaData meta) throws SQLException {
        show(meta.getSchemas());
        show(meta.getTables(null, "public", "%", null));
        show(meta.getColumns(null, "public", "customers", "%"));
        show(meta.getColumns(null, "public", "moods", "%"));
        show(meta.getColumns(null, "sales", "orders", "%"));
        show(meta.getPrimaryKeys(null, "sales", "orders"));
        show(meta.getImportedKeys(null, "sales", "orders"));
        show(meta.getExportedKeys(null, "public", "customers"));
        show(meta.getIndexInfo(null, "sales", "orders", false, true));
        show(meta.getIndexInfo(null, "public", "customers", true, true));
        show(meta.getBestRowIdentifier(null, "public", "customers", 0, true));
        show(meta.getTablePrivileges(null, "public", "customers"));
        show(meta.getFunctions(null, "public", "%"));
        show(meta.getFunctionColumns(null, "public", "%", "%"));
        show(meta.getUDTs(null, "public", "percent", null));
        System.out.println(meta.getMaxColumnsInIndex() + " " + meta.getMaxTableNameLength() + " " + meta.getDefaultTransactionIsolation()
            + " " + meta.getTypeInfo().next() + " " + meta.getCatalogs().next() + " " + meta.getSQLKeywords().contains("vacuum"));
    }

    static void work(Connection db) throws SQLException {
        db.setAutoCommit(false);
        var insert = db.prepareStatement("insert into customers (name, \"Born\", tags) values (?, ?, ?)", new String[] {"id"});
        for (int i = 1; i < 9; i++) {
            insert.setString(1, "n" + i);
            insert.setDate(2, Date.valueOf("2001-02-0" + i));
            insert.setArray(3, db.createArrayOf("text", new String[] {"t" + i}));
            insert.addBatch();
        }
        insert.executeBatch();
        show(insert.getGeneratedKeys());
        db.commit();

        // An open portal does not see what its transaction changes later.
        PreparedStatement all = db.prepareStatement("select * from customers where id > ? order by id");
        all.setInt(1, 50);
        all.setFetchSize(2);
        ResultSet open = all.executeQuery();
        db.createStatement().execute("delete from customers where id > 52");
        ResultSetMetaData columns = open.getMetaData();
        for (int i = 1; i <= columns.getColumnCount(); i++)
            System.out.println(columns.getTableName(i) + " " + columns.getColumnTypeName(i) + " " + columns.isNullable(i));
        show(open);
        db.setAutoCommit(true);

        // From the fifth run on, the statement is prepared on the server; the driver prepares it again when its columns change.
        for (int i = 0; i < 8; i++) {
            if (i == 7)
                db.createStatement().execute("alter table customers add extra int default 1");
            show(all.executeQuery());
        }
        ResultSet edited = db.createStatement(ResultSet.TYPE_FORWARD_ONLY, ResultSet.CONCUR_UPDATABLE)
            .executeQuery("select id, name from customers where id = 51");
        edited.next();
        edited.updateString("name", "edited");
        edited.updateRow();
        show(all.executeQuery());
    }

    static void show(ResultSet rows) throws SQLException {
        while (rows.next()) {
            for (int i = 1; i <= rows.getMetaData().getColumnCount(); i++) {
                // Sizes on disk and oids differ between any two servers.
                if (!rows.getMetaData().getColumnLabel(i).matches("(?i)pages|cardinality|specific_name"))
                    System.out.print(rows.getString(i) + "|");
            }
            System.out.println();
        }
    }
}
