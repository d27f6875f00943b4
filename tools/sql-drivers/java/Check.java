import module java.sql;
import javax.sql.rowset.serial.SerialClob;

/** Uses the server in the PG variables as an application with JDBC would. */
void main() throws SQLException {
    var environment = System.getenv();
    var url = "jdbc:postgresql://127.0.0.1:%s/postgres?sslmode=verify-full&sslrootcert=%s"
            .formatted(environment.get("PGPORT"), environment.get("PGSSLROOTCERT"));
    var db = DriverManager.getConnection(url, "postgres", environment.get("PGPASSWORD"));
    var plain = db.createStatement();
    plain.execute("CREATE TABLE items (id serial PRIMARY KEY, price numeric(8, 2), at timestamptz, tags text[])");
    var price = new BigDecimal("12.50");
    var at = OffsetDateTime.parse("2024-02-29T12:00:00.000001Z");

    db.setAutoCommit(false);
    db.setTransactionIsolation(Connection.TRANSACTION_REPEATABLE_READ);
    var insert = db.prepareStatement("INSERT INTO items VALUES (DEFAULT, ?, ?, ?)", Statement.RETURN_GENERATED_KEYS);
    for (int n = 0; n < 20; n++) {
        insert.setBigDecimal(1, price);
        insert.setObject(2, at);
        insert.setArray(3, db.createArrayOf("text", new String[] {"it's"}));
        insert.addBatch();
    }
    assert insert.executeBatch().length == 20 && insert.getGeneratedKeys().next();
    var savepoint = db.setSavepoint();
    assert plain.executeUpdate("DELETE FROM items") == 20;
    db.rollback(savepoint);

    // After five runs, the driver prepares the statement and asks for binary results.
    var select = db.prepareStatement("SELECT * FROM items WHERE id > ?");
    select.setFetchSize(3);
    for (int run = 0; run < 8; run++) {
        select.setInt(1, run);
        int count = 0;
        for (var rows = select.executeQuery(); rows.next(); count++) {
            assert rows.getBigDecimal(2).equals(price) && rows.getObject(3, OffsetDateTime.class).equals(at);
            assert ((String[]) rows.getArray(4).getArray())[0].equals("it's");
            assert rows.getMetaData().isAutoIncrement(1);
        }
        assert count == 20 - run;
    }

    // The driver reaches large objects through the message FunctionCall.
    plain.execute("CREATE TABLE papers (body oid, note oid)");
    var bytes = "draft ".repeat(2000).getBytes();
    var store = db.prepareStatement("INSERT INTO papers VALUES (?, ?)");
    store.setBlob(1, new ByteArrayInputStream(bytes));
    store.setClob(2, new SerialClob("a note".toCharArray()));
    store.execute();
    db.commit();
    var paper = plain.executeQuery("TABLE papers");
    assert paper.next() && Arrays.equals(paper.getBlob(1).getBytes(1, 99_999), bytes);
    paper.getBlob(1).truncate(5);
    assert paper.getBlob(1).length() == 5 && paper.getClob(2).getSubString(3, 4).equals("note");
    db.setAutoCommit(true);
    assert db.getMetaData().getTables(null, "public", "items", null).next();

    plain.execute("ALTER TABLE items ADD note text");
    assert select.executeQuery().getMetaData().getColumnCount() == 5;
    plain.setQueryTimeout(1);
    try {
        plain.execute("SELECT pg_sleep(60)");
    } catch (SQLException error) {
        assert error.getSQLState().equals("57014") && db.isValid(10);
        IO.println("passed");
    }
}
