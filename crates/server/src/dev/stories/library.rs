//! The stories. Sections and figures are those of "In Search of an Understandable Consensus
//! Algorithm (Extended Version)" by Ongaro and Ousterhout.

use super::moves::Fact::*;
use super::moves::Move::{self, *};
use super::{Step, Story};

pub(super) static STORIES: &[Story] =
    &[FIRST_ELECTION, LOST_LEADER, SPLIT_VOTE, MINORITY, FIGURE_8, MEMBERSHIP, DAMAGED_DISK];

/// Prepares a cluster that m1 leads.
const LED: &[Move] = &[Until(Connected), Elect(1), Until(Settled), Write("first"), Until(Settled)];

const FIRST_ELECTION: Story = Story {
    id: "first-election",
    title: "The first election",
    summary: "Three new members have empty logs and no leader. See how one of them gets the job.",
    members: (3, 0),
    prologue: &[Until(Connected)],
    steps: &[
        Step {
            title: "Let the timer of m1 run out",
            look_for: "m1 becomes a candidate in term 1, votes for itself and asks the others for \
                       their votes. Two of three votes make it the leader. Its first entries record \
                       the members and their addresses.",
            moves: &[Elect(1), Until(Settled)],
        },
        Step {
            title: "Write a value",
            look_for: "The leader appends an entry and sends it to the followers. The entry is \
                       hollow until a majority has stored it. Then it is committed: first on the \
                       leader, and one message later on the followers.",
            moves: &[Write("hello"), Until(Settled), Read(3, "hello")],
        },
    ],
    lesson: "Each member votes once in a term, and a leader needs a majority. So a term has at most \
             one leader. Its heartbeats keep the followers from starting another election.",
};

const LOST_LEADER: Story = Story {
    id: "lost-leader",
    title: "A lost leader",
    summary: "The leader crashes. The others elect a new one, and lose no committed entry.",
    members: (3, 0),
    prologue: LED,
    steps: &[
        Step {
            title: "Crash the leader",
            look_for: "The heartbeats end. m2 and m3 each wait for a random time. The first whose \
                       timer runs out begins a new term, and the time line changes colour.",
            moves: &[Stop(1), StartElectionTimers, Until(Settled), Read(2, "first")],
        },
        Step {
            title: "Write without m1",
            look_for: "Two of three members are a majority, so the entry is committed. The log of m1 \
                       stays behind.",
            moves: &[Write("second"), Until(Settled)],
        },
        Step {
            title: "Start m1 again",
            look_for: "m1 returns as a follower. It learns the new term from the first message, and \
                       receives the entries that it missed.",
            moves: &[Start(1), Until(Settled), Read(1, "second")],
        },
    ],
    lesson: "A member votes only for a candidate whose log is at least as up to date as its own. So \
             every new leader already has all committed entries.",
};

const SPLIT_VOTE: Story = Story {
    id: "split-vote",
    title: "A split vote",
    summary: "Two of four members campaign at once, and neither gets a majority.",
    members: (4, 0),
    prologue: &[Until(Connected)],
    steps: &[
        Step {
            title: "Let m1 and m3 campaign together",
            look_for: "The network holds back the messages between the two pairs. m2 hears m1 first, \
                       and m4 hears m3 first. Each candidate has two votes and needs three.",
            moves: &[
                Hold(&[3, 4]),
                Campaign(1),
                Campaign(3),
                Until(Voted(2, 1)),
                Until(Voted(4, 3)),
            ],
        },
        Step {
            title: "Deliver the late requests",
            look_for: "Every member has already voted in this term, so all four requests are \
                       refused. The term will never have a leader.",
            moves: &[Reconnect, Until(VotesRefused(4))],
        },
        Step {
            title: "Let the timer of m2 run out",
            look_for: "m2 begins the next term, in which every member has a new vote. Both \
                       candidates become its followers.",
            moves: &[Elect(2), Until(Settled)],
        },
    ],
    lesson: "A split vote costs time, but does no harm. Election timers are random, so one member \
             usually starts the next term well before the others.",
};

const MINORITY: Story = Story {
    id: "minority",
    title: "A minority cannot commit",
    summary: "A partition leaves the leader with one of its four followers.",
    members: (5, 0),
    prologue: LED,
    steps: &[
        Step {
            title: "Cut off m1 and m2, and write to m1",
            look_for: "m1 still leads, and copies the entry to m2. Two of five are no majority, so \
                       the entry stays hollow and its client gets no answer.",
            moves: &[
                Partition(&[1, 2]),
                Propose(1, "lost"),
                Until(HasMark(2)),
                Until(MarkUncommitted(1)),
            ],
        },
        Step {
            title: "Elect m3, and write to it",
            look_for: "Now two members lead, in different terms. Only m3 has a majority, so only its \
                       entries are committed.",
            moves: &[Elect(3), Write("kept"), Until(HasOther(3)), Until(MarkUncommitted(1))],
        },
        Step {
            title: "Heal the partition",
            look_for: "m1 sees the higher term and steps down. On m1 and m2, the entries of the new \
                       leader replace the hollow one.",
            moves: &[Reconnect, Until(Settled), Until(HasOther(1)), Read(1, "kept")],
        },
    ],
    lesson: "Any two majorities share a member, so only one side of a partition can commit. The lost \
             entry was never acknowledged to its client.",
};

const FIGURE_8: Story = Story {
    id: "figure-8",
    title: "An overwritten entry",
    summary: "Figure 8 of the Raft paper: an entry reaches a majority, and is still lost.",
    members: (5, 0),
    prologue: LED,
    steps: &[
        Step {
            title: "Copy an entry to m2 only",
            look_for: "m1 appends an entry in the marked column. It reaches only m2 before m1 crashes.",
            moves: &[Partition(&[1, 2]), Propose(1, "doomed"), Until(HasMark(2)), Stop(1)],
        },
        Step {
            title: "Elect m5, and crash it",
            look_for: "m3 and m4 vote for m5. m2 refuses, because its log is longer. m5 appends \
                       another entry in the marked column, and crashes before it sends the entry.",
            moves: &[CarryBeforeMark, Reconnect, Elect(5), Until(HasOther(5)), Stop(5)],
        },
        Step {
            title: "Let m1 spread its old entry",
            look_for: "m1 returns, wins a later term, and copies its old entry to m3. Three of five \
                       members now have it, yet it stays hollow: a leader commits by counting copies \
                       only for entries of its own term. Its new entry has not left m1.",
            moves: &[
                Partition(&[4]),
                CarryThroughMark,
                Start(1),
                Elect(1),
                Until(HasMark(3)),
                Until(MarkUncommitted(1)),
            ],
        },
        Step {
            title: "Crash m1, and elect m5",
            look_for: "The last entry of m5 has a later term than those of m2, m3 and m4, so they \
                       vote for it. It overwrites the marked entry, although a majority had it.",
            moves: &[
                Stop(1),
                CarryAll,
                Reconnect,
                Start(5),
                Elect(5),
                Until(HasOther(2)),
                Until(HasOther(3)),
                Start(1),
                Until(Settled),
                Read(1, "first"),
            ],
        },
    ],
    lesson: "If m1 had committed its old entry by counting copies, a committed entry would now be \
             lost. So a leader commits older entries only together with an entry of its own term.",
};

const MEMBERSHIP: Story = Story {
    id: "membership",
    title: "A change of members",
    summary: "m4 replaces m2 while the cluster keeps serving.",
    members: (3, 1),
    prologue: LED,
    steps: &[
        Step {
            title: "Add m4 as a learner",
            look_for: "The change is an entry in the log. m4 starts and receives the whole log. A \
                       learner has no vote, so the majority is still two of three.",
            moves: &[AddLearner(4), Start(4), Until(Settled), Until(Seats(3, 1))],
        },
        Step {
            title: "Promote m4",
            look_for: "m4 has caught up, and another entry makes it a voter. The majority is now \
                       three of four.",
            moves: &[Promote(4), Until(Seats(4, 0)), Until(Settled)],
        },
        Step {
            title: "Remove m2",
            look_for: "m2 learns of its removal and stops. The next value is committed without it.",
            moves: &[
                Remove(2),
                Until(Seats(3, 0)),
                Write("second"),
                Until(Settled),
                Read(4, "second"),
            ],
        },
    ],
    lesson: "Changes of members go through the log, one at a time. The old and the new majority \
             always overlap, so they cannot elect two leaders.",
};

const PRECIOUS: &str = "a precious value";

const DAMAGED_DISK: Story = Story {
    id: "damaged-disk",
    title: "A damaged disk",
    summary: "A bit flips in a committed entry. The member notices it and repairs its data.",
    members: (3, 0),
    prologue: LED,
    steps: &[
        Step {
            title: "Write a value",
            look_for: "All three members store the marked entry, each with a checksum.",
            // The second copy follows the first, which therefore cannot pass for a torn write.
            moves: &[Propose(1, PRECIOUS), Until(HasMark(3)), Write(PRECIOUS), Until(Settled)],
        },
        Step {
            title: "Stop m3, and flip a bit in its log",
            look_for: "The picture hardly changes, because damage is silent. The events name the \
                       file and the byte.",
            moves: &[Stop(3), Damage(3, PRECIOUS)],
        },
        Step {
            title: "Start m3 again",
            look_for: "m3 finds the wrong checksum and replaces what it has lost, from its store or \
                       from a peer. It returns the right value.",
            moves: &[Start(3), Until(Repaired(3)), Until(Settled), Read(3, PRECIOUS)],
        },
    ],
    lesson: "m3 had acknowledged the entry, so it must not just cut its log there: it could then \
             vote for a leader that lacks the entry. Until the repair, it votes as if it had the entry.",
};
