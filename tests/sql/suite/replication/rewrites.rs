//! A rewrite removes only the publisher's rows from a subscriber, and so never truncates.

use sql_tests::cluster::rows;

use super::consumer::Consumer;
use super::order::changes;
use crate::{code, start};

const SCHEMA: &str = "CREATE TABLE keyed (a int PRIMARY KEY); CREATE TABLE bare (a int);
    CREATE TABLE unused (a int); CREATE TABLE later (a int);
    CREATE TABLE parts (a int PRIMARY KEY, b int) PARTITION BY LIST (a);
    CREATE TABLE part PARTITION OF parts DEFAULT;
    INSERT INTO keyed VALUES (1); INSERT INTO bare VALUES (2); INSERT INTO later VALUES (3);
    INSERT INTO parts VALUES (4, 5);
    CREATE TABLE parent (a int UNIQUE); CREATE TABLE child (a int PRIMARY KEY REFERENCES parent (a));
    INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1);
    CREATE TABLE other (a int PRIMARY KEY); CREATE PUBLICATION q FOR TABLE other;
    CREATE TABLE doubles (a int); INSERT INTO doubles VALUES (8), (8);
    CREATE PUBLICATION p FOR TABLE keyed, bare, unused, parts, parent, child, doubles
        WITH (publish_via_partition_root)";

/// Each transaction with its messages, or with the code of its refusal.
const STEPS: &[(&str, Result<&str, &str>)] = &[
    ("ALTER TABLE keyed ALTER a TYPE numeric", Ok("D K(1); I N(1)")),
    ("ALTER TABLE keyed ALTER a TYPE numeric USING a + 1", Ok("D K(1); I N(2)")),
    ("ALTER TABLE parts ALTER b TYPE int USING b + 1", Ok("D K(4,null); I N(4,6)")),
    ("ALTER TABLE unused ADD PRIMARY KEY (a); INSERT INTO unused VALUES (7)", Ok("I N(7)")),
    ("ALTER TABLE later ALTER a TYPE text; ALTER PUBLICATION p ADD TABLE later", Ok("I N(3)")),
    // The deletes would have the identity and the publications from before the transaction.
    ("ALTER TABLE bare ADD PRIMARY KEY (a)", Err("55000")),
    ("ALTER TABLE bare REPLICA IDENTITY FULL; ALTER TABLE bare ADD PRIMARY KEY (a)", Err("55000")),
    ("ALTER PUBLICATION p DROP TABLE bare; ALTER TABLE bare ALTER a TYPE text", Err("55000")),
    ("ALTER TABLE bare REPLICA IDENTITY FULL", Ok("")),
    ("ALTER TABLE bare ADD PRIMARY KEY (a)", Ok("D O(2); I N(2)")),
    // If the transaction has itself deleted all rows, the deletes have whole rows.
    (
        "ALTER TABLE doubles REPLICA IDENTITY FULL; DELETE FROM doubles;
         ALTER TABLE doubles ADD PRIMARY KEY (a); INSERT INTO doubles VALUES (8)",
        Ok("D O(8); D O(8); I N(8)"),
    ),
    // A truncation beside a rewrite still arrives, also without an identity.
    ("ALTER TABLE keyed DROP CONSTRAINT keyed_pkey; TRUNCATE later", Ok("D K(2); T 1; I N(2)")),
    ("TRUNCATE unused", Ok("T 1")),
    // A subscriber can truncate a parent only together with its child.
    ("ALTER TABLE other ALTER a TYPE text; TRUNCATE parent, child", Ok("T 2")),
    ("INSERT INTO parent VALUES (2); INSERT INTO child VALUES (2)", Ok("I N(2); I N(2)")),
    (
        "ALTER TABLE other ALTER a TYPE int USING 1; TRUNCATE parent, child; ALTER TABLE child ADD b int",
        Ok("T 2"),
    ),
    ("INSERT INTO parent VALUES (3); INSERT INTO child VALUES (3)", Ok("I N(3); I N(3,null)")),
    (
        "ALTER TABLE child DROP CONSTRAINT child_a_fkey; TRUNCATE parent;
         ALTER TABLE child ALTER a TYPE text",
        Ok("D K(3,null); T 1; I N(3,null)"),
    ),
    // Without the deletes, a subscriber would keep both forms of the row.
    (
        "ALTER TABLE child ALTER a TYPE int USING 4; DROP TABLE child",
        Ok("D K(3,null); I N(4,null)"),
    ),
    // Without the inserts, a subscriber would lose all rows.
    ("ALTER PUBLICATION p SET (publish = 'update, delete, truncate')", Ok("")),
    ("ALTER TABLE bare ALTER a TYPE text", Err("0A000")),
    (
        "ALTER PUBLICATION p SET (publish = 'insert, delete, truncate');
         ALTER TABLE bare ALTER a TYPE text",
        Err("0A000"),
    ),
    // A truncation beside the rewrite would be lost.
    ("ALTER PUBLICATION p SET (publish = 'truncate')", Ok("")),
    ("ALTER TABLE bare ALTER a TYPE text", Err("0A000")),
    // Beside the rewrite of another table, deletes in its place would not be published.
    ("ALTER TABLE other ALTER a TYPE text; TRUNCATE unused", Ok("T 1")),
    (
        "ALTER TABLE other ALTER a TYPE int USING 1; TRUNCATE unused; ALTER TABLE unused ADD b int",
        Ok("T 1"),
    ),
];

#[tokio::test]
async fn a_rewrite_deletes_by_the_former_identity_or_is_refused() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, SCHEMA).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    for &(sql, expected) in STEPS {
        match expected {
            Ok(messages) => {
                rows(session, sql).await;
                if !messages.is_empty() {
                    assert_eq!(changes(&mut consumer).await.join("; "), messages, "{sql}");
                }
            }
            Err(refusal) => assert_eq!(code(session.query(sql).await), refusal, "{sql}"),
        }
    }
}
