// Repeats the table `work` through node-pg or postgres.js, and prints each failure.
// See tests/sql/suite/migrations.rs.
import pg from "pg";
import postgres from "postgres";

const drivers = {
  async "node-pg"() {
    const client = new pg.Client();
    await client.connect();
    const query = async (text, values) => (await client.query(text, values)).rows;
    const inBlock = async (text, values) => {
      await query("BEGIN");
      await query(text, values).finally(() => query("COMMIT"));
    };
    return { query, inBlock, end: () => client.end() };
  },
  async "postgres.js"() {
    const sql = postgres({ max: 1 });
    const query = (text, values, session = sql) => session.unsafe(text, values, { prepare: true });
    const inBlock = (text, values) => sql.begin((block) => query(text, values, block));
    return { query, inBlock, end: () => sql.end() };
  },
};

const driver = process.argv[2];
const { query, inBlock, end } = await drivers[driver]();
const work = await query("SELECT name, text FROM work", []);
const report = "UPDATE clients SET rounds = rounds + 1 WHERE name = $1 RETURNING rounds, phase";
for (let phase = "busy", rounds = 0; phase !== "last"; ) {
  [{ rounds, phase }] = await query(report, [driver]);
  for (const { name, text } of work) {
    try {
      await (name === "block" ? inBlock : query)(text.replace("ROUND", rounds), [rounds % 20]);
    } catch (error) {
      console.log(driver, phase, name, error.code);
    }
  }
}
await end();
