fn main() {
    use std::convert::Infallible;

    use quorate_raft::{EntryId, RequestId};
    use quorate_replica::StateMachine;
    use quorate_simulator::{Commands, InMemory, Length, Rng, TraceMode, run_seed_of};

    #[derive(Default)]
    struct Largest(u8);

    impl StateMachine for Largest {
        type Response = u8;
        type Error = Infallible;
        type Staged = Infallible;

        fn apply(&mut self, _: EntryId, _: RequestId, command: &[u8]) -> Result<u8, Infallible> {
            self.0 = command.iter().copied().fold(self.0, u8::max);
            Ok(self.0)
        }

        fn digest(&self) -> u64 {
            self.0.into()
        }

        fn install(&mut self, staged: Infallible) -> Result<(), Infallible> {
            match staged {}
        }
    }

    struct Bytes;

    impl Commands for Bytes {
        type Machine = Largest;

        fn draw(&mut self, rng: &mut Rng) -> Vec<u8> {
            vec![rng.number() as u8]
        }
    }

    let length = Length { duration_ms_min: 5000, operations_min: 50 };
    let report = run_seed_of(7, length, TraceMode::Off, InMemory(Bytes));
    assert_eq!(report.violation, None);
}
