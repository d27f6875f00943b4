//! What the numbers for `xmin` cost, and how they pass elections and their end.

use quorate_range_placement::{NodeNumber, WantedNumbers, WriterNumber};
use quorate_range_simulator::{MS, Micros};
use quorate_range_txn::Isolation;
use quorate_sql_session::{Login, Session};
use sql_cases::script::Server;

use super::scene::{ONE_WAY, Scene, play};

const MARK_KEY: &[u8] = &[0x05, 0x01];

fn tell(story: impl FnOnce(&mut Scene<'_>)) {
    let whole_story = |scene: &mut Scene<'_>| {
        for table in ["tracked", "plain"] {
            scene.query('a', &format!("CREATE TABLE {table} (id int PRIMARY KEY, n int)"));
            scene.query('a', &format!("INSERT INTO {table} VALUES (0, 0)"));
        }
        scene.query('a', "SELECT xmin FROM tracked");
        story(scene);
    };
    play(|_| {}, whole_story);
}

impl Scene<'_> {
    /// Returns the row's new `xmin`.
    fn update_tracked(&mut self, session: char) -> u32 {
        self.query(session, "UPDATE tracked SET n = n + 1 WHERE id = 0");
        let rows = self.query(session, "SELECT xmin FROM tracked WHERE id = 0").rows;
        rows[0][0].as_ref().unwrap().parse().unwrap()
    }

    fn skip_to(&mut self, number: u64) {
        let node = self.services.on(NodeNumber(1)).store().node().clone();
        let wanted = WantedNumbers { at_least: WriterNumber(number), count: 1 };
        self.call(async move { node.draw_numbers(wanted).await.unwrap() });
    }

    fn stored_mark(&mut self) -> Option<Vec<u8>> {
        self.cluster.run_for(100 * MS).unwrap();
        let node = self.services.on(NodeNumber(1)).store().node().clone();
        let row = self.call(async move { node.transactions().get(MARK_KEY).await.unwrap() });
        row.map(|row| row.value.to_vec())
    }

    /// The shortest of a few runs. `{}` stands for a new key.
    fn duration_of(&mut self, session: char, statement: &str) -> Micros {
        let durations = [(); 3].map(|()| {
            let began = self.cluster.now();
            self.query(session, &statement.replace("{}", &began.to_string()));
            self.cluster.now() - began
        });
        durations.into_iter().min().unwrap()
    }
}

#[test]
fn a_writer_waits_for_no_further_round_trip() {
    tell(|scene| {
        for statement in [
            "UPDATE TABLE SET n = n + 1 WHERE id = 0",
            "INSERT INTO TABLE VALUES ({}, 0)",
            "BEGIN; UPDATE TABLE SET n = 1 WHERE id = 0; INSERT INTO TABLE VALUES ({}, 0); COMMIT",
        ] {
            for session in ['a', 'b'] {
                let [plain, tracked] = ["plain", "tracked"]
                    .map(|table| scene.duration_of(session, &statement.replace("TABLE", table)));
                assert!(tracked < plain + ONE_WAY, "{statement}: {tracked} against {plain}");
            }
        }
        let locking = "UPDATE TABLE SET n = 1 WHERE id = 0 AND";
        let plain = locking.replace("TABLE", "plain") + " ctid IS NOT NULL";
        let tracked = locking.replace("TABLE", "tracked") + " xmin::text <> '0'";
        assert!(scene.duration_of('b', &tracked) < scene.duration_of('b', &plain) + ONE_WAY);
    });
}

#[test]
fn numbers_rise_under_each_leader() {
    tell(|scene| {
        let mut last = 0;
        for order in ["lead 2", "lead 1", "lead 3", "restart 3", "lead 1"] {
            scene.direct(order);
            scene.direct("wait 5000");
            for session in ['a', 'b', 'c'] {
                let next = scene.update_tracked(session);
                assert!(next > last, "after {order}, {next} follows {last}");
                last = next;
            }
        }
    });
}

#[test]
fn numbers_wrap_around_without_reaching_the_placeholder() {
    tell(|scene| {
        scene.skip_to(u64::from(u32::MAX) - 6);
        let numbers = [(); 4].map(|()| scene.update_tracked('b'));
        assert_eq!(numbers, [u32::MAX - 2, u32::MAX - 1, 3, 4]);
    });
}

#[test]
fn the_mark_follows_the_numbers_in_large_steps() {
    tell(|scene| {
        scene.update_tracked('b');
        assert_eq!(scene.stored_mark(), None);
        let marks = [1 << 25, (1 << 25) + 1000, 1 << 26].map(|number| {
            scene.skip_to(number);
            scene.update_tracked('b');
            scene.stored_mark().unwrap()
        });
        assert!(marks[0] == marks[1] && marks[1] != marks[2], "{marks:?}");
    });
}

#[test]
fn a_node_refuses_the_counter_of_an_unreleased_build() {
    // The format, the last number, whether it was used, and no owner.
    const FORMER_COUNTER: &[u8] = &[1, 100, 1, 0];
    tell(|scene| {
        let node = scene.services.on(NodeNumber(1)).store().node().clone();
        scene.call(async move {
            let mut transaction = node.transactions().begin(Isolation::ReadCommitted);
            transaction.put_blind(MARK_KEY, FORMER_COUNTER).await.unwrap();
            transaction.commit().await.unwrap();
        });
        scene.direct("restart 3");
        scene.direct("wait 5000");
        let service = scene.services.on(NodeNumber(3));
        let login = async move { Session::open(&service, Login::new("postgres")).await.err() };
        let login = scene.cluster.spawn(NodeNumber(3), login);
        let refusal = scene.cluster.join(&login).unwrap().unwrap().expect("the node serves");
        assert!(format!("{refusal:?}").contains("an unreleased build"), "{refusal:?}");
    });
}
