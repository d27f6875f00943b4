import io.debezium.embedded.Connect;
import io.debezium.engine.DebeziumEngine;
import org.apache.kafka.connect.data.Struct;

/** Prints the ID of each new row or message, and halts right after it has stored the offset of the given one. */
void main(String[] arguments) {
    var settings = new Properties();
    settings.put("name", "follow");
    settings.put("topic.prefix", "follow");
    settings.put("connector.class", "io.debezium.connector.postgresql.PostgresConnector");
    settings.put("plugin.name", "pgoutput");
    settings.put("database.hostname", "127.0.0.1");
    settings.put("database.port", arguments[0]);
    settings.put("database.user", "postgres");
    settings.put("database.dbname", "postgres");
    settings.put("offset.storage.file.filename", "offsets");
    settings.put("offset.flush.interval.ms", "0");
    int last = Integer.parseInt(arguments[1]);
    DebeziumEngine.create(Connect.class).using(settings).notifying((records, committer) -> {
        for (var record : records) {
            Integer id = idOf((Struct) record.value().value());
            committer.markProcessed(record);
            if (id == null) {
                continue;
            }
            IO.println(id);
            if (id == last) {
                committer.markBatchFinished();
                Runtime.getRuntime().halt(0);
            }
        }
        committer.markBatchFinished();
    }).build().run();
    System.exit(1);
}

/** Null for a deletion, and for the tombstone after it. */
Integer idOf(Struct event) {
    return switch (event == null ? "d" : event.getString("op")) {
        case "d" -> null;
        case "m" -> Integer.valueOf(new String(event.getStruct("message").getBytes("content")));
        default -> event.getStruct("after").getInt32("id");
    };
}
