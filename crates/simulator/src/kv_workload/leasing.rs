//! Runs the lease tasks of a member. All decisions are made by the code that the server uses
//! (`quorate_kv::LeaseExpiry`, `LeaseInquiry` and `LeaseForwards`). Where the server has a waiting
//! task, this module examines everything again after each event.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_kv::{
    Command, Kv, LeaseAnswer, LeaseAsked, LeaseDeadlines, LeaseExpiry, LeaseExpiryOutcome,
    LeaseExpiryStep, LeaseForwards, LeaseId, LeaseInquiry, LeaseInquiryStep, LeaseMessage,
    LeaseRefusal, LeaseRequest, LeaseTime, Response,
};
use quorate_raft::{EntryId, Millis, NodeId};

use super::lease_ledger::LeaseLedger;
use super::{KvAnswer, KvOperation, lock};
use crate::Rng;
use crate::counters::Counter;
use crate::options::Options;
use crate::workload::{BesideAction, BesideEvent, Moment, OperationId, Outcome};

type Event = BesideEvent<KvOperation, KvAnswer>;
type Action = BesideAction<KvOperation, KvAnswer>;

/// The time before another attempt after a failure without a leader, in milliseconds.
const RETRY_MS: u64 = 50;

/// The lease tasks in one life of a member.
#[derive(Debug)]
pub(super) struct Leasing {
    /// The time by which a new leader extends every lease, and the time limit for a leader's
    /// answer.
    allowance_ms: u64,
    /// Concurrent requests of peers.
    peer_requests_max: usize,
    /// The time limit for a client's question.
    question_timeout_ms: u64,
    ledger: Arc<Mutex<LeaseLedger>>,
    deadlines: LeaseDeadlines,
    expiry: LeaseExpiry,
    /// The term for which it measures the leases at its next turn.
    turn: Option<u64>,
    questions: Vec<Question>,
    batches: BTreeMap<u64, Batch>,
    forwards: Option<LeaseForwards<Vec<Question>>>,
    /// By request: its receiver, and the local time at which it times out.
    forwarded: BTreeMap<u64, (NodeId, u64)>,
    /// The terms of proposed expiries, by request.
    proposed: BTreeMap<u64, u64>,
    /// Numbers this member's requests for itself.
    number_last: u64,
    moment: Option<Moment>,
    /// The actions that the current event has caused.
    actions: Vec<Action>,
}

/// A client's question about a lease.
#[derive(Clone, Copy, Debug)]
struct Question {
    operation: OperationId,
    renew: bool,
    asked: LeaseAsked,
    /// The earliest time of the next attempt.
    not_before_ms: u64,
    until_ms: u64,
}

/// Questions that this member answers together as the leader.
#[derive(Debug)]
struct Batch {
    asker: Asker,
    inquiry: LeaseInquiry,
    /// Whether a read confirms its leadership at the moment.
    is_reading: bool,
    /// Whether it has waited for the end of an expiry.
    has_waited: bool,
}

#[derive(Debug)]
enum Asker {
    Clients(Vec<Question>),
    Peer { from: NodeId, sequence: u64 },
}

impl Question {
    fn ended(&self, outcome: Outcome<KvAnswer>) -> Action {
        Action::Answer { operation: self.operation, outcome }
    }
}

impl Leasing {
    /// Draws limits that some seeds reach. As in the server, the allowance is an election timeout.
    pub(super) fn new(options: &Options, ledger: Arc<Mutex<LeaseLedger>>) -> Self {
        let mut rng = Rng::new(!options.seed ^ 0x1EA5_E000);
        let expired_leases_max = rng.pick(&[1, 2, 1000]);
        Self {
            expiry: LeaseExpiry::new(expired_leases_max, RETRY_MS),
            allowance_ms: options.raft.election_timeout.minimum_ms(),
            peer_requests_max: rng.pick(&[1, 64]),
            question_timeout_ms: options.clients.timeout_ms,
            ledger,
            deadlines: LeaseDeadlines::default(),
            turn: None,
            questions: Vec::new(),
            batches: BTreeMap::new(),
            forwards: None,
            forwarded: BTreeMap::new(),
            proposed: BTreeMap::new(),
            number_last: 0,
            moment: None,
            actions: Vec::new(),
        }
    }

    pub(super) fn tell_time(&mut self, moment: &Moment) {
        self.moment = Some(*moment);
    }

    fn moment(&self) -> Moment {
        self.moment.expect("the time is reported before each event")
    }

    fn now_ms(&self) -> u64 {
        self.moment().local.0
    }

    /// The term in which this member leads.
    fn leads(&self) -> Option<u64> {
        self.moment().leads.map(|term| term.0)
    }

    /// A command was applied.
    pub(super) fn applied(
        &mut self,
        kv: &Kv,
        entry: EntryId,
        command: &Command,
        response: Option<&Response>,
    ) {
        if let Some(response) = response {
            lock(&self.ledger).note(kv, entry, command, self.moment().simulated_ms);
            self.deadlines.applied_in(entry.term.0, kv, command, response, self.now_ms());
        }
    }

    /// A snapshot has replaced the state, so this member does not lead.
    pub(super) fn installed(&mut self) {
        self.deadlines.follow();
    }

    /// Implements [`Workload::beside`](crate::Workload::beside).
    pub(super) fn act(&mut self, kv: &Kv, event: Event, moment: &Moment) -> Vec<Action> {
        self.tell_time(moment);
        match event {
            Event::Asked(operation, asked) => self.take_question(operation, &asked),
            Event::Message { from, message } => {
                let message = lock(&self.ledger).messages[message as usize].clone();
                match message {
                    LeaseMessage::Request(request) => self.take_request(from, &request),
                    LeaseMessage::Answer(answer) => self.take_answer(from, answer),
                }
            }
            Event::Ended { number, outcome } => self.ended(number, &outcome),
            Event::Turn => {
                if let Some(term) = self.turn.take() {
                    let allowance_ms = self.allowance_ms;
                    self.deadlines.lead_state(kv, term, moment.local.0, allowance_ms);
                    lock(&self.ledger).counted();
                }
            }
            Event::Look => {}
        }
        let expires_ms = self.expire();
        self.go_on_with_all();
        self.give_up_forwards();
        self.ask_the_leader();
        let wake_ms = self.wake_ms().into_iter().chain(expires_ms).min();
        self.actions.extend(wake_ms.map(|at_ms| Action::WakeAt(Millis(at_ms))));
        std::mem::take(&mut self.actions)
    }

    fn number(&mut self) -> u64 {
        self.number_last += 1;
        self.number_last
    }

    fn take_question(&mut self, operation: OperationId, asked: &KvOperation) {
        let (renew, lease) = match asked {
            KvOperation::KeepAlive(lease) => (true, LeaseId(*lease)),
            KvOperation::TimeToLive(lease) => (false, LeaseId(*lease)),
            other => panic!("{other:?} is an operation for the log"),
        };
        let arrived_ms = self.now_ms();
        let asked = LeaseAsked { lease, arrived_ms };
        let until_ms = arrived_ms + self.question_timeout_ms;
        self.questions.push(Question { operation, renew, asked, not_before_ms: 0, until_ms });
    }

    // ---- Expiry

    /// Proposes to end leases whose time is over. Returns the local time of the next one.
    fn expire(&mut self) -> Option<u64> {
        let (leads, now_ms) = (self.leads(), self.now_ms());
        loop {
            match self.expiry.step(&mut self.deadlines, leads, now_ms) {
                LeaseExpiryStep::Lead(term) => {
                    if self.turn.replace(term) != Some(term) {
                        self.actions.push(Action::Turn);
                    }
                    return None;
                }
                LeaseExpiryStep::Follow => {}
                LeaseExpiryStep::Propose(request) => {
                    lock(&self.ledger).proposed(request.term, &self.moment());
                    let number = self.number();
                    self.proposed.insert(number, request.term);
                    let operation = KvOperation::Expire(request);
                    self.actions.push(Action::Ask { number, operation });
                }
                LeaseExpiryStep::Wait(at_ms) => return at_ms,
            }
        }
    }

    /// A request of this member for itself has ended.
    fn ended(&mut self, number: u64, outcome: &Outcome<KvAnswer>) {
        if let Some(term) = self.proposed.remove(&number) {
            let outcome = match outcome {
                Outcome::Ok(_) => LeaseExpiryOutcome::Applied,
                Outcome::Failed => LeaseExpiryOutcome::Dropped,
                Outcome::Unknown => LeaseExpiryOutcome::Unknown,
            };
            let now_ms = self.now_ms();
            self.expiry.ended(&mut self.deadlines, term, outcome, now_ms);
            return;
        }
        let Some(batch) = self.batches.get_mut(&number) else { return };
        if matches!(outcome, Outcome::Ok(_)) {
            batch.is_reading = false;
            batch.inquiry.confirmed();
        } else if let Some(batch) = self.batches.remove(&number) {
            self.refuse(batch.asker);
        }
    }

    // ---- Questions to the leader

    fn begin(&mut self, renew: bool, asker: Asker, asked: Vec<LeaseAsked>) {
        let Some(inquiry) = LeaseInquiry::begin(&self.deadlines, renew, asked) else {
            return self.refuse(asker);
        };
        let number = self.number();
        let batch = Batch { asker, inquiry, is_reading: false, has_waited: false };
        self.batches.insert(number, batch);
        self.go_on(number);
    }

    fn go_on_with_all(&mut self) {
        let ready = self.batches.iter().filter(|(_, batch)| !batch.is_reading);
        let numbers: Vec<u64> = ready.map(|(number, _)| *number).collect();
        numbers.into_iter().for_each(|number| self.go_on(number));
    }

    fn go_on(&mut self, number: u64) {
        let (leads, now_ms) = (self.leads(), self.now_ms());
        let Some(mut batch) = self.batches.remove(&number) else { return };
        match batch.inquiry.go_on(&mut self.deadlines, leads, now_ms) {
            LeaseInquiryStep::Confirm => {
                self.actions.push(Action::Ask { number, operation: KvOperation::Leases });
                batch.is_reading = true;
                self.batches.insert(number, batch);
            }
            LeaseInquiryStep::Answered(times) => self.answer(batch.asker, times),
            LeaseInquiryStep::Waits => {
                if !std::mem::replace(&mut batch.has_waited, true) {
                    lock(&self.ledger).counters.count(Counter::RenewalsWaited);
                }
                self.batches.insert(number, batch);
            }
            LeaseInquiryStep::NotLeading => self.refuse(batch.asker),
        }
    }

    fn answer(&mut self, asker: Asker, times: Vec<Option<LeaseTime>>) {
        match asker {
            Asker::Clients(questions) => {
                let answers = times.into_iter().map(|time| Outcome::Ok(KvAnswer::of_lease(time)));
                let answered = questions.iter().zip(answers);
                self.actions.extend(answered.map(|(question, answer)| question.ended(answer)));
            }
            Asker::Peer { from, sequence } => self.answer_peer(from, sequence, Ok(times)),
        }
    }

    fn refuse(&mut self, asker: Asker) {
        match asker {
            Asker::Clients(questions) => self.ask_again(questions),
            Asker::Peer { from, sequence } => {
                self.answer_peer(from, sequence, Err(LeaseRefusal::NotLeader));
            }
        }
    }

    fn ask_again(&mut self, questions: Vec<Question>) {
        let not_before_ms = self.now_ms() + RETRY_MS;
        let again = questions.into_iter().map(|question| Question { not_before_ms, ..question });
        self.questions.extend(again);
    }

    // ---- Between members

    fn send(&mut self, to: NodeId, message: LeaseMessage) {
        let messages = &mut lock(&self.ledger).messages;
        self.actions.push(Action::Send { to, message: messages.len() as u64 });
        messages.push(message);
    }

    fn answer_peer(
        &mut self,
        to: NodeId,
        sequence: u64,
        outcome: Result<Vec<Option<LeaseTime>>, LeaseRefusal>,
    ) {
        self.send(to, LeaseMessage::Answer(LeaseAnswer { sequence, outcome }));
    }

    fn take_request(&mut self, from: NodeId, request: &LeaseRequest) {
        let LeaseRequest { sequence, renew, ref leases } = *request;
        let of_peers = |batch: &&Batch| matches!(batch.asker, Asker::Peer { .. });
        if self.batches.values().filter(of_peers).count() >= self.peer_requests_max {
            return self.answer_peer(from, sequence, Err(LeaseRefusal::Overload));
        }
        let arrived_ms = self.now_ms();
        let asked = leases.iter().map(|&lease| LeaseAsked { lease, arrived_ms }).collect();
        self.begin(renew, Asker::Peer { from, sequence }, asked);
    }

    fn take_answer(&mut self, from: NodeId, answer: LeaseAnswer) {
        /// More than the requests of one life.
        const REQUESTS_MAX: u64 = 1 << 32;
        if answer.sequence.wrapping_sub(self.moment().boot) > REQUESTS_MAX {
            lock(&self.ledger).counters.count(Counter::AnswersOfOtherLives);
        }
        let forwards = self.forwards.as_mut();
        let Some(questions) = forwards.and_then(|f| f.answered(from.0, answer.sequence)) else {
            return;
        };
        self.forwarded.remove(&answer.sequence);
        match answer.outcome {
            Ok(times) if times.len() == questions.len() => {
                lock(&self.ledger).counters.count(Counter::LeasesForwarded);
                self.answer(Asker::Clients(questions), times);
            }
            Ok(_) | Err(LeaseRefusal::NotLeader) => self.ask_again(questions),
            Err(LeaseRefusal::Overload) => self.give_up(&questions),
        }
    }

    fn give_up(&mut self, questions: &[Question]) {
        self.actions.extend(questions.iter().map(|question| question.ended(Outcome::Unknown)));
    }

    /// Repeats forwarded questions after a timeout or a change of the leader.
    fn give_up_forwards(&mut self) {
        let (leader, now_ms) = (self.moment().leader, self.now_ms());
        let over = self
            .forwarded
            .extract_if(.., |_, (to, until_ms)| leader != Some(*to) || *until_ms <= now_ms);
        for (sequence, _) in over.collect::<Vec<_>>() {
            let kept = self.forwards.as_mut().and_then(|forwards| forwards.forget(sequence));
            self.ask_again(kept.unwrap_or_default());
        }
    }

    /// Answers questions if this member leads, and forwards them to the leader otherwise.
    fn ask_the_leader(&mut self) {
        let (moment, now_ms) = (self.moment(), self.now_ms());
        let over: Vec<_> =
            self.questions.extract_if(.., |question| question.until_ms <= now_ms).collect();
        self.give_up(&over);
        let Some(leader) = moment.leader else { return };
        let due = self.questions.extract_if(.., |question| question.not_before_ms <= now_ms);
        let (renewals, others): (Vec<_>, Vec<_>) = due.partition(|question| question.renew);
        let alone = others.into_iter().map(|question| vec![question]);
        for questions in [renewals].into_iter().filter(|of| !of.is_empty()).chain(alone) {
            let renew = questions[0].renew;
            if leader == moment.member {
                let asked = questions.iter().map(|question| question.asked).collect();
                self.begin(renew, Asker::Clients(questions), asked);
                continue;
            }
            let leases = questions.iter().map(|question| question.asked.lease).collect();
            let forwards = self.forwards.get_or_insert_with(|| LeaseForwards::new(moment.boot));
            let sequence = forwards.begin(leader.0, questions);
            self.forwarded.insert(sequence, (leader, now_ms + self.allowance_ms));
            self.send(leader, LeaseMessage::Request(LeaseRequest { sequence, renew, leases }));
        }
    }

    /// The local time at which something times out or is repeated.
    fn wake_ms(&self) -> Option<u64> {
        let now_ms = self.now_ms();
        let asked = self.questions.iter().map(|question| {
            // A question that is due waits for a leader.
            let waits = question.not_before_ms <= now_ms;
            if waits { question.until_ms } else { question.not_before_ms.min(question.until_ms) }
        });
        let forwarded = self.forwarded.values().map(|(_, until_ms)| *until_ms);
        asked.chain(forwarded).filter(|at_ms| *at_ms > now_ms).min()
    }
}
