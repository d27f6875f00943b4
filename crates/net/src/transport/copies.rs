//! Carries the questions of a repair, for copies of damaged entries and records, and their answers.
//! Each question has a connection of its own.

use std::time::Duration;

use bytes::Bytes;
use quorate_raft::{EntryId, EntryIds, LogIndex, NodeId, Term};
use quorate_replica::repair::{Answer, LogAnswer, Question};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::codec::{
    configuration_from_wire, configuration_to_wire, entry_from_wire, entry_to_wire,
};
use super::config::TransportConfig;
use super::dial::Dialer;
use super::exchange::{ExchangeError, receive, send};
use super::handshake::Purpose;
use super::inbox::Inbox;
use super::snapshot::state::OutgoingSnapshot;
use crate::identity::hex;
use crate::proto as wire;
use crate::proto::copies_answer::Answer as WireAnswer;
use crate::proto::copies_question::Question as WireQuestion;
use crate::tls::Stream;

const QUESTION_BYTES_MAX: usize = 64 << 10;
/// An answer ends after the entry that reaches its size. That may be as long as a frame, and so may
/// one of the remains.
const ANSWER_FRAMES_MAX: usize = 3;
/// Time for a whole exchange, which may carry the longest entry.
const EXCHANGE_MAX: Duration = Duration::from_secs(20);

/// A question of a repair. Dropping it means that there is no answer; dropping the receiver of the
/// answer cancels it.
#[derive(Debug)]
#[non_exhaustive]
pub struct CopiesRequest {
    pub question: Question,
    /// Takes the answer.
    pub respond: oneshot::Sender<Answer>,
}

impl CopiesRequest {
    pub fn new(question: Question) -> (Self, oneshot::Receiver<Answer>) {
        let (respond, answer) = oneshot::channel();
        (Self { question, respond }, answer)
    }
}

/// Passes a request to the dialer's peer, or to a replica that it hosts.
pub(super) async fn ask(dialer: Dialer, replica: Option<NodeId>, request: CopiesRequest) {
    let CopiesRequest { question, respond } = request;
    let replica = replica.map_or(0, |replica| replica.0);
    let exchange = async {
        let (mut stream, _) = dialer.dial(Purpose::Copies).await?;
        send(
            &mut stream,
            &wire::CopiesQuestion { replica, ..encode_question(&question) },
            QUESTION_BYTES_MAX,
        )
        .await?;
        let bytes_max = dialer.config.frame_bytes_max * ANSWER_FRAMES_MAX;
        receive(&mut stream, bytes_max).await
    };
    match timeout(EXCHANGE_MAX, exchange).await {
        Ok(Ok(answer)) => drop(respond.send(decode_answer(answer).unwrap_or(Answer::None))),
        Ok(Err(error)) => {
            let error = dialer.links.reword(&error);
            tracing::debug!(peer = %hex(dialer.peer), %error, "peer sent no copies");
        }
        Err(_late) => {}
    }
}

/// Returns the connection on which a hosted replica offers its state.
pub(super) async fn ask_whole_state(
    dialer: &Dialer,
    replica: NodeId,
) -> Result<Stream, ExchangeError> {
    let (mut stream, _) = dialer.dial(Purpose::Copies).await?;
    let question = Some(WireQuestion::WholeState(true));
    let question = wire::CopiesQuestion { replica: replica.0, question };
    send(&mut stream, &question, QUESTION_BYTES_MAX).await.map(|()| stream)
}

/// Answers the question on a peer's connection. If that asks for a whole state, returns the state instead.
pub(super) async fn answer(
    stream: &mut Stream,
    inbox: &dyn Inbox,
    config: &TransportConfig,
) -> Result<Option<Box<dyn OutgoingSnapshot>>, ExchangeError> {
    let exchange = async {
        let question: wire::CopiesQuestion = receive(stream, QUESTION_BYTES_MAX).await?;
        let replica = NodeId(question.replica);
        if let Some(WireQuestion::WholeState(_)) = question.question {
            return Ok(inbox.hosted().and_then(|hosted| hosted.state_requested(replica)));
        }
        let answer = match decode_question(question).map(CopiesRequest::new) {
            Some((request, answer)) => {
                if replica == NodeId(0) {
                    inbox.copies_requested(request);
                } else if let Some(hosted) = inbox.hosted() {
                    hosted.copies_requested(replica, request);
                } else {
                    drop(request);
                }
                answer.await.unwrap_or(Answer::None)
            }
            None => Answer::Unsupported,
        };
        let bytes_max = config.frame_bytes_max * ANSWER_FRAMES_MAX;
        send(stream, &encode_answer(answer), bytes_max).await.map(|()| None)
    };
    timeout(EXCHANGE_MAX, exchange).await.map_err(std::io::Error::from)?
}

fn encode_question(question: &Question) -> wire::CopiesQuestion {
    let question = match question {
        Question::Log { from, to } => {
            Some(WireQuestion::Log(wire::LogQuestion { from: from.0, to: to.0 }))
        }
        Question::State(bytes) => Some(WireQuestion::State(Bytes::from_owner(bytes.clone()))),
        _ => None,
    };
    wire::CopiesQuestion { question, replica: 0 }
}

/// `None` for a question of a later version.
fn decode_question(question: wire::CopiesQuestion) -> Option<Question> {
    Some(match question.question? {
        WireQuestion::Log(it) => Question::Log { from: LogIndex(it.from), to: LogIndex(it.to) },
        WireQuestion::State(bytes) => Question::State(bytes.as_ref().into()),
        WireQuestion::WholeState(_) => return None,
    })
}

fn encode_answer(answer: Answer) -> wire::CopiesAnswer {
    let run = |id: &EntryId| wire::EntryId { term: id.term.0, index: id.index.0 };
    let answer = match answer {
        Answer::Log(log) => Some(WireAnswer::Log(wire::LogAnswer {
            term: log.term.0,
            leads: log.leads,
            commit: log.commit.0,
            runs: log.ids.runs().iter().map(run).collect(),
            last: log.ids.last().index.0,
            configuration: configuration_to_wire(&log.configuration),
            searching: log.is_searching,
            damaged: log.damaged.as_ref().map(run),
            entries: log.entries.iter().map(entry_to_wire).collect(),
        })),
        Answer::State(bytes) => Some(WireAnswer::State(Bytes::from_owner(bytes))),
        Answer::Unsupported => Some(WireAnswer::Unsupported(true)),
        _ => None,
    };
    wire::CopiesAnswer { answer }
}

/// `None` if it is empty or malformed.
fn decode_answer(answer: wire::CopiesAnswer) -> Option<Answer> {
    Some(match answer.answer? {
        WireAnswer::Log(wire) => {
            let runs = wire.runs.iter().map(|id| EntryId::new(id.term, id.index)).collect();
            let ids = EntryIds::from_runs(runs, LogIndex(wire.last))?;
            let mut log = LogAnswer::new(Term(wire.term), ids);
            (log.leads, log.is_searching) = (wire.leads, wire.searching);
            log.commit = LogIndex(wire.commit);
            log.damaged = wire.damaged.map(|id| EntryId::new(id.term, id.index));
            log.configuration = configuration_from_wire(&wire.configuration).ok()?;
            log.entries =
                wire.entries.into_iter().map(entry_from_wire).collect::<Result<_, _>>().ok()?;
            Answer::Log(Box::new(log))
        }
        WireAnswer::State(bytes) => Answer::State(bytes.as_ref().into()),
        WireAnswer::Unsupported(_) => Answer::Unsupported,
    })
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use quorate_raft::{Entry, Payload};

    use super::*;

    const QUESTION: [u8; 6] = [10, 4, 8, 3, 16, 4];
    const ANSWER: [u8; 24] =
        [10, 22, 8, 2, 16, 1, 24, 3, 34, 4, 8, 2, 16, 3, 40, 3, 56, 1, 66, 4, 8, 2, 16, 3];

    /// Members of other releases read these bytes.
    #[test]
    fn questions_and_answers_have_these_bytes() {
        let question = Question::Log { from: LogIndex(3), to: LogIndex(4) };
        assert_eq!(encode_question(&question).encode_to_vec(), QUESTION);
        assert_eq!(
            decode_question(wire::CopiesQuestion::decode(&QUESTION[..]).unwrap()),
            Some(question)
        );
        let id = EntryId::new(2, 3);
        let mut log = LogAnswer::new(Term(2), EntryIds::of(id));
        (log.leads, log.is_searching, log.commit) = (true, true, id.index);
        log.entries.push(Entry { id, payload: Payload::Empty });
        let answer = Answer::Log(Box::new(log));
        assert_eq!(encode_answer(answer.clone()).encode_to_vec(), ANSWER);
        assert_eq!(decode_answer(wire::CopiesAnswer::decode(&ANSWER[..]).unwrap()), Some(answer));
    }

    #[test]
    fn an_answer_names_a_damaged_entry() {
        let mut log = LogAnswer::new(Term(2), EntryIds::of(EntryId::new(2, 3)));
        log.damaged = Some(EntryId::new(2, 4));
        let answer = Answer::Log(Box::new(log));
        assert_eq!(decode_answer(encode_answer(answer.clone())), Some(answer));
    }

    #[test]
    fn fuzz_copies_of_peers() {
        quorate_fuzz::fuzz(1, &[QUESTION.to_vec(), ANSWER.to_vec()], |input| {
            let question = wire::CopiesQuestion::decode(input).ok().and_then(decode_question);
            let answer = wire::CopiesAnswer::decode(input).ok().and_then(decode_answer);
            question.is_some() | answer.is_some()
        });
    }
}
