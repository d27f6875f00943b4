//! The stories of the database. Nodes are given by their number.

use super::Fact::*;
use super::Moment;
use super::Move::{self, *};
use crate::dev::stories::{Step, Story};

pub(in crate::dev::stories) static STORIES: &[Story<Move>] =
    if cfg!(feature = "sql") { &[SPLIT, COORDINATOR, ZONE] } else { &[] };

const ORDERS: &str = "CREATE TABLE IF NOT EXISTS orders (id int PRIMARY KEY, note text)";
const SMALL_RANGES: &str = "ALTER SYSTEM SET quorate.range_max_bytes = '128kB'";
const FILL: &str = "INSERT INTO orders SELECT n, repeat(md5(n::text), 12) \
                    FROM generate_series(1, 1000) n ON CONFLICT DO NOTHING";
const COUNT: &str = "SELECT count(*) FROM orders";
const BALANCES: &str = "SELECT checking.balance, savings.balance FROM checking, savings";

const SPLIT: Story<Move> = Story {
    id: "split-and-move",
    title: "A range splits and moves",
    summary: "A table outgrows its range, and a new node takes a share of the parts.",
    members: (3, 1),
    prologue: &[
        Prepare(SMALL_RANGES),
        Prepare("ALTER SYSTEM SET quorate.move_rate = '64kB'"),
        Prepare(ORDERS),
    ],
    steps: &[
        Step {
            title: "Insert 1,000 orders",
            look_for: "Each column is a range: a span of keys with its own Raft group. Here a range \
                       splits above 128 kB. The new ranges stay on the same nodes, so a split \
                       copies no data.",
            moves: &[Run(1, FILL), Until(Ranges(4)), Until(Spread), Expect(2, COUNT, "1000")],
        },
        Step {
            title: "Add a node",
            look_for: "n4 joins the zone east, and shares the work of n1. A moving replica begins \
                       as a learner, drawn dashed. Once it has its copy, it replaces the old one.",
            moves: &[Add("east"), Until(Holds(4)), Until(Spread)],
        },
        Step {
            title: "Read through the new node",
            look_for: "n4 stores only some ranges, but counts all orders: it asks the leader of \
                       each range.",
            moves: &[Expect(4, COUNT, "1000")],
        },
    ],
    lesson: "The cluster splits and moves ranges by itself. Clients need not know where a row is.",
};

const COORDINATOR: Story<Move> = Story {
    id: "lost-coordinator",
    title: "A coordinator dies",
    summary: "A transfer spans two ranges, and the node that runs it is killed during COMMIT.",
    members: (3, 1),
    prologue: &[
        Prepare("ALTER SYSTEM SET quorate.zones = 'east,west,north'"),
        Prepare(
            "CREATE TABLE IF NOT EXISTS checking (id int PRIMARY KEY, balance int) \
             WITH (leader_zone = 'east'); \
             CREATE TABLE IF NOT EXISTS savings (id int PRIMARY KEY, balance int) \
             WITH (leader_zone = 'west'); \
             INSERT INTO checking VALUES (1, 100) ON CONFLICT DO NOTHING; \
             INSERT INTO savings VALUES (1, 0) ON CONFLICT DO NOTHING",
        ),
        Add("edge"),
        Until(Leads(1, "checking")),
        Until(Leads(2, "savings")),
    ],
    steps: &[
        Step {
            title: "Begin a transfer on n4",
            look_for: "n1 leads the range of checking, and n2 that of savings. n4 coordinates the \
                       transaction. Other sessions still see 100 and 0.",
            moves: &[BeginTransfer, Expect(3, BALANCES, "100, 0")],
        },
        Step {
            title: "Commit, and kill n4",
            look_for: "n4 leaves a provisional write in savings, then commits in checking. It dies \
                       before it can tell savings or its client. Another node looks up the \
                       decision, and completes the transfer.",
            moves: &[Crash(Moment::AfterDecision), Expect(3, BALANCES, "70, 30"), CountRecoveries],
        },
        Step {
            title: "Repeat, but kill n4 earlier",
            look_for: "Now n4 dies before the decision. Its client gets the same error, but the \
                       other nodes abort the transfer. The balances stay at 70 and 30.",
            moves: &[
                Start("edge"),
                BeginTransfer,
                Crash(Moment::BeforeDecision),
                Expect(3, BALANCES, "70, 30"),
                CountRecoveries,
            ],
        },
    ],
    lesson: "One replicated record decides a transaction, so both writes count or neither does. A \
             client that loses its connection in COMMIT must check the outcome.",
};

const ZONE: Story<Move> = Story {
    id: "lost-zone",
    title: "A zone fails",
    summary: "Two of six nodes fail together. The others keep serving, and replace the lost copies.",
    members: (3, 3),
    prologue: &[
        Prepare(SMALL_RANGES),
        Prepare(ORDERS),
        Prepare(FILL),
        Add("east"),
        Add("west"),
        Add("north"),
        Until(Ranges(4)),
        Until(Holds(6)),
        Until(Spread),
    ],
    steps: &[
        Step {
            title: "Kill the zone north",
            look_for: "Each range has replicas in all three zones, so each keeps a majority. The \
                       ranges are under-replicated, and a write still commits.",
            moves: &[
                Kill("north"),
                Until(UnderReplicated),
                Run(1, "INSERT INTO orders VALUES (1001, 'in the outage') ON CONFLICT DO NOTHING"),
                Expect(2, COUNT, "1001"),
            ],
        },
        Step {
            title: "Stop waiting for it",
            look_for: "A cluster waits five minutes for a silent node. This step shortens that. \
                       Each range of orders then gets a third replica in east or west.",
            moves: &[
                Run(1, "ALTER SYSTEM SET quorate.dead_node_timeout = '10s'"),
                Until(Replaced),
                Expect(4, COUNT, "1001"),
            ],
        },
        Step {
            title: "Bring the zone back",
            look_for: "Replicas return to north, until each range spans three zones again. n3 sees \
                       the order that it has missed.",
            moves: &[Start("north"), Until(Spread), Expect(3, COUNT, "1001")],
        },
    ],
    lesson: "With three zones, no zone holds a majority of any range. Spare nodes let the cluster \
             restore three copies without an operator.",
};
