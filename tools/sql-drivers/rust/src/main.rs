//! Uses the server in the PG… variables as an application with tokio-postgres would.

use std::env::var;
use std::time::{Duration, SystemTime};

use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = format!("postgres://postgres:{}@127.0.0.1:{}", var("PGPASSWORD")?, var("PGPORT")?);
    let (mut db, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    db.batch_execute("CREATE TABLE items (id int PRIMARY KEY, at timestamp, tags text[])").await?;
    let insert = db.prepare("INSERT INTO items VALUES ($1, $2, $3)").await?;
    assert_eq!(insert.params(), [Type::INT4, Type::TIMESTAMP, Type::TEXT_ARRAY]);
    let at = SystemTime::UNIX_EPOCH + Duration::from_micros(1);
    let tags = vec![Some("grün"), None];
    let add = async |id: i32| db.execute(&insert, &[&id, &at, &tags]).await;
    // The driver sends these as one pipeline.
    let (first, again, second) = tokio::join!(add(1), add(1), add(2));
    assert_eq!(first? + second?, 2);
    assert_eq!(again.unwrap_err().code(), Some(&SqlState::UNIQUE_VIOLATION));

    let transaction = db.transaction().await?;
    let portal = transaction.bind("SELECT * FROM items ORDER BY id LIMIT $1", &[&5_i64]).await?;
    for id in 1..=2 {
        let row = transaction.query_portal(&portal, 1).await?.remove(0);
        assert_eq!((row.get(0), row.get(1), row.get(2)), (id, at, tags.clone()));
    }
    transaction.commit().await?;
    println!("passed");
    Ok(())
}
