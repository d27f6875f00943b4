// Uses the server in the PG… variables as an application with node-pg would.
import assert from "node:assert/strict";
import pg from "pg";
import Cursor from "pg-cursor";

const pool = new pg.Pool({ statement_timeout: 30_000 });
await pool.query("CREATE TABLE items (name text PRIMARY KEY, n int, at timestamptz, tags text[], data bytea)");
const item = { name: "it's grün", n: 0, at: new Date(), tags: ['a"b', null], data: Buffer.from([0, 255]) };
const insert = "INSERT INTO items VALUES ($1, $2, $3, $4, $5) RETURNING *";
assert.deepEqual((await pool.query(insert, Object.values(item))).rows, [item]);
await assert.rejects(pool.query(insert, Object.values(item)), { code: "23505", constraint: "items_pkey" });

const text = "INSERT INTO items VALUES ($1, 1) ON CONFLICT (name) DO UPDATE SET n = items.n + 1";
await Promise.all(Array.from({ length: 60 }, (_, n) => pool.query({ name: "add", text, values: [n % 3] })));
const client = await pool.connect();
const cursor = client.query(new Cursor("SELECT n FROM items WHERE name = ANY($1)", [["0", "1", "2"]]));
assert.deepEqual([await cursor.read(2), await cursor.read(2)], [[{ n: 20 }, { n: 20 }], [{ n: 20 }]]);
client.release();
await pool.end();
console.log("passed");
