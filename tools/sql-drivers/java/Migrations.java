import module java.sql;

/** Repeats the table `work` through JDBC, and prints each failure. See tests/sql/suite/migrations.rs. */
void main() throws SQLException {
    var url = "jdbc:postgresql://127.0.0.1:" + System.getenv("PGPORT") + "/postgres?user=postgres";
    var connection = DriverManager.getConnection(url);
    var work = new LinkedHashMap<String, String>();
    for (var rows = connection.createStatement().executeQuery("TABLE work"); rows.next(); ) {
        work.put(rows.getString("name"), rows.getString("text").replace("$1", "?"));
    }
    var report = connection.prepareStatement(
            "UPDATE clients SET rounds = rounds + 1 WHERE name = 'jdbc' RETURNING rounds, phase");
    for (var phase = "busy"; !phase.equals("last"); ) {
        var reported = report.executeQuery();
        reported.next();
        int rounds = reported.getInt("rounds");
        phase = reported.getString("phase");
        for (var entry : work.entrySet()) {
            connection.setAutoCommit(!entry.getKey().equals("block"));
            try (var statement = connection.prepareStatement(entry.getValue().replace("ROUND", "" + rounds))) {
                statement.setInt(1, rounds % 20);
                statement.execute();
            } catch (SQLException error) {
                IO.println("jdbc " + phase + " " + entry.getKey() + " " + error.getSQLState());
            }
            connection.setAutoCommit(true);
        }
    }
}
