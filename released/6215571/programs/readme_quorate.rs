fn main() -> Result<(), Box<dyn std::error::Error>> {
    use std::io::{self, Read};

    use quorate::{Config, Snapshot, StateMachine, blocking::Member};

    #[derive(Default)]
    struct Counter(u64);

    impl StateMachine for Counter {
        type Command = u64;
        type Response = u64;

        fn apply(&mut self, amount: u64) -> u64 {
            self.0 = self.0.wrapping_add(amount);
            self.0
        }

        fn snapshot(&self) -> Snapshot {
            Snapshot::of(self.0)
        }

        fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
            Snapshot::read(input).map(|count| self.0 = count)
        }
    }

    let directory = tempfile::tempdir()?;
    let address = format!("unix://{}/socket", directory.path().display()); // or "10.0.0.1:7000"
    // A group of one. For three, list all three addresses, and start each with its own.
    let member = Member::start(Config::new(directory.path(), &address, [&address]), Counter::default)?;
    assert_eq!(member.propose(&5)?, 5);
    assert_eq!(member.read(|counter| counter.0)?, 5);
    member.stop();
    Ok::<(), Box<dyn std::error::Error>>(())
}
