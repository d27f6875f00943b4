//! Takes several table locks in one round trip, if all are free.
//!
//! Locks usually have an order: one after the other, and at the first member before the rest. That order
//! only prevents deadlocks. An attempt that steps back at the first obstacle needs none.
//!
//! The attempt asks the members that the node remembers, while it reads the head. For example, node 4
//! has just joined, and this node asks only nodes 1 to 3. The head then shows other members than those
//! asked, so the grants do not count. They also count only once the former members are banned.

use futures_util::future::{join, join_all};

use super::{Request, Turn};
use crate::errors::Attempt;
use crate::message::{Answer, MemberQuestion, Question};
use crate::schema::BanScope;
use crate::store::Shared;

/// Milliseconds that a member waits for holders, which lets short statements end.
const WAIT_MS: u64 = 5;

impl Shared {
    /// Whether all members have granted these listed strong requests. If not, the caller must withdraw them.
    pub(crate) async fn grant_at_once(&self, requests: &[Request]) -> Attempt<bool> {
        if requests.is_empty() {
            return Ok(true);
        }
        assert!(
            requests.iter().all(|request| self.state().own_requests.contains_key(&request.id)),
            "strong requests are listed before the head is read"
        );
        let asked = self.state().members.clone();
        let mut questions = Vec::new();
        for &member in &asked {
            for request in requests {
                let lock = MemberQuestion::Lock { request: request.clone(), wait_ms: WAIT_MS };
                questions.push(async move {
                    self.ask(member.process.node, &Question::Member(member, lock)).await
                });
            }
        }
        // The requests were listed before this read, so a member that it misses will copy them.
        let (head, answers) = join(self.refresh(), join_all(questions)).await;
        let head = head?;
        let is_granted = head.members == asked
            && answers.iter().all(|answer| matches!(answer, Some(Answer::Turn(Turn::Granted))));
        if !is_granted || head.departed.is_empty() {
            return Ok(is_granted);
        }
        let objects = requests.iter().map(|request| request.id.object);
        let scope = BanScope::of_locks(&self.catalog(), objects);
        // A ban in all ranges takes long, and queries would wait for the granted locks meanwhile.
        if scope.is_everything {
            return Ok(false);
        }
        Box::pin(self.ban(&head.departed, &scope)).await.map(|()| true)
    }
}
