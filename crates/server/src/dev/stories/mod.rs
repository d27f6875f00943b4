//! Guided stories. Each runs on a new cluster of real members, so that it begins with empty logs and
//! leaves the development cluster alone. A step ends when the members report what its text describes.
//!
//! The members run Raft as in figure 2 of the paper, without pre-vote or a leader's check of its
//! quorum. The story decides whose election timer runs out. In slow motion, each message takes
//! 0.6 s.
//!
//! One story runs at a time. Its cluster is deleted when the user goes to another page of the
//! playground, or ten minutes after the tab is closed or hidden.

mod database;
mod library;
mod moves;

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use thiserror::Error;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use super::DevError;
use super::cluster::{Cluster, Processes};
use super::layout::Layout;
use super::model::{Staging, Wanted};
use super::sql::{self, Database};
use moves::Move;

/// The data of a story's cluster, in the data directory of `quorate dev`.
const DIRECTORY: &str = "playground-story";
/// A story ends when no page has shown it for this long.
const UNWATCHED_MAX: Duration = Duration::from_secs(600);
/// Background checks would add messages, and a story changes members sooner than an operator may.
const FLAGS: [&str; 3] = [
    "--initial-corrupt-check=false",
    "--compact-hash-check-enabled=false",
    "--strict-reconfig-check=false",
];

#[derive(Debug, Serialize)]
#[serde(bound = "")]
struct Story<M: 'static = Move> {
    id: &'static str,
    title: &'static str,
    summary: &'static str,
    /// The number of initial members, and the number of members that join later.
    #[serde(skip)]
    members: (usize, usize),
    /// Prepares the cluster, at full speed.
    #[serde(skip)]
    prologue: &'static [M],
    steps: &'static [Step<M>],
    lesson: &'static str,
}

#[derive(Debug, Serialize)]
#[serde(bound = "")]
struct Step<M: 'static> {
    title: &'static str,
    look_for: &'static str,
    #[serde(skip)]
    moves: &'static [M],
}

/// Makes the moves of one kind of story.
trait Cast: Send + 'static {
    type Move: Sync + 'static;

    /// The error says why the story cannot go on.
    fn play(&mut self, moves: &[Self::Move]) -> impl Future<Output = Result<(), String>> + Send;
}

impl Cast for moves::Actors {
    type Move = Move;

    async fn play(&mut self, moves: &[Move]) -> Result<(), String> {
        self.make(moves).await.map_err(|error| error.to_string())
    }
}

/// The cluster that a page shows.
#[derive(Clone)]
pub(super) enum Subject {
    Store(Cluster),
    Database(Arc<Database>),
}

/// The texts of all stories.
pub(super) fn list() -> Value {
    json!({ "raft": library::STORIES, "database": database::STORIES })
}

/// A request of the page.
#[derive(Debug, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum StoryRequest {
    /// Replaces the current story.
    Begin {
        story: String,
    },
    /// Runs the step with this position, which must be the next one.
    Step {
        step: usize,
        is_slow_motion: bool,
    },
    End {},
}

#[derive(Debug, Error)]
pub(super) enum StoryError {
    #[error("there is no story {0:?}")]
    Unknown(String),
    #[error("step {0} is not the next step of a waiting story")]
    OutOfTurn(usize),
    #[error("cannot create the story's cluster: {0}")]
    Create(#[from] io::Error),
    #[error("cannot create the story's database: {0}")]
    Database(#[from] DevError),
}

/// How far the current story is.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Progress {
    id: &'static str,
    /// Whether the prologue has ended.
    is_prepared: bool,
    steps_done: usize,
    is_busy: bool,
    /// Why the story cannot go on.
    failure: Option<String>,
}

/// Runs one story at a time.
pub(super) struct Stage {
    program: PathBuf,
    directory: PathBuf,
    /// Locked while a story begins or ends.
    running: Mutex<Option<Running>>,
    current: watch::Sender<Option<Current>>,
}

struct Running {
    /// A database owns its processes.
    members: Option<Processes>,
    telling: JoinHandle<()>,
}

struct Current {
    subject: Subject,
    progress: Progress,
    steps: usize,
    watched_at: Instant,
}

impl Stage {
    pub(super) fn new(program: &Path, directory: &Path) -> Arc<Self> {
        let (running, current) = Default::default();
        let directory = directory.join(DIRECTORY);
        Arc::new(Self { program: program.to_owned(), directory, running, current })
    }

    /// The current story, for a page that shows it.
    pub(super) fn watch(&self) -> Option<(Subject, Progress)> {
        let mut shown = None;
        self.current.send_if_modified(|current| {
            if let Some(current) = current {
                current.watched_at = Instant::now();
                shown = Some((current.subject.clone(), current.progress.clone()));
            }
            false
        });
        shown
    }

    pub(super) async fn handle(self: &Arc<Self>, request: StoryRequest) -> Result<(), StoryError> {
        match request {
            StoryRequest::Begin { story: id } => {
                if let Some(story) = database::STORIES.iter().find(|story| story.id == id) {
                    return self.begin_on_database(story).await;
                }
                let story = library::STORIES.iter().find(|story| story.id == id);
                self.begin(story.ok_or(StoryError::Unknown(id))?).await
            }
            StoryRequest::Step { step, is_slow_motion } => self.request(step, is_slow_motion),
            StoryRequest::End {} => Ok(self.end().await?),
        }
    }

    /// Stops the story's members, and deletes their data.
    pub(super) async fn end(&self) -> io::Result<()> {
        self.clear(&mut *self.running.lock().await).await
    }

    /// Ends stories that no page shows. Never returns.
    pub(super) async fn end_abandoned(self: Arc<Self>) {
        loop {
            let due = self.current.borrow().as_ref().map(|it| it.watched_at + UNWATCHED_MAX);
            if due.is_some_and(|due| due <= Instant::now()) {
                // The next story deletes data that remains.
                let _ = self.end().await;
            }
            sleep_until(due.unwrap_or_else(|| Instant::now() + UNWATCHED_MAX)).await;
        }
    }

    async fn clear(&self, running: &mut Option<Running>) -> io::Result<()> {
        if let Some(Current { subject, .. }) = self.current.send_replace(None)
            && let Some(Running { members, telling }) = running.take()
        {
            telling.abort();
            // Their data is deleted, so they need no time to stop.
            match subject {
                Subject::Store(cluster) => {
                    cluster.change(|model| {
                        model.members.iter_mut().for_each(|it| it.wanted = Wanted::Stopped);
                    });
                    cluster.until(|model| model.members.iter().all(|it| !it.has_process)).await;
                }
                Subject::Database(database) => {
                    database.change(|model| {
                        model.nodes.iter_mut().for_each(|it| it.wanted = Wanted::Stopped);
                    });
                    database.stop().await;
                }
            }
            if let Some(members) = members {
                members.stop().await;
            }
        }
        match fs::remove_dir_all(&self.directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    async fn begin(self: &Arc<Self>, story: &'static Story) -> Result<(), StoryError> {
        let mut running = self.running.lock().await;
        self.clear(&mut running).await?;
        fs::create_dir(&self.directory)?;
        let (founders, newcomers) = story.members;
        let layout = Layout::choose(founders + newcomers, std::iter::empty())?;
        let cluster = Cluster::new(&layout, Some(Staging::default()));
        cluster.change(|model| {
            model.members[founders..].iter_mut().for_each(|it| it.wanted = Wanted::Stopped);
        });
        let flags = |member: usize| {
            let known = layout.first(founders.max(member + 1));
            let joins = (member >= founders).then_some("--initial-cluster-state=existing");
            let own = FLAGS.into_iter().chain(joins).map(str::to_owned);
            known.flags(&self.directory, member).into_iter().chain(own).collect()
        };
        // The terminal shows only the news of the development cluster.
        let (news, _) = mpsc::channel(1);
        let processes = cluster.start(&self.program, &self.directory, flags, &news);
        let subject = Subject::Store(cluster.clone());
        let actors = moves::Actors { cluster, layout, directory: self.directory.clone() };
        *running =
            Some(Running { members: Some(processes), telling: self.open(story, subject, actors) });
        Ok(())
    }

    async fn begin_on_database(
        self: &Arc<Self>,
        story: &'static Story<database::Move>,
    ) -> Result<(), StoryError> {
        let mut running = self.running.lock().await;
        self.clear(&mut running).await?;
        let nodes = Database::start(sql::Settings {
            program: self.program.clone(),
            directory: self.directory.clone(),
            locale: None,
            first_port: 0,
            zones: database::ZONES,
            prints_news: false,
        })?;
        let actors = database::Actors::new(Arc::clone(&nodes));
        let telling = self.open(story, Subject::Database(nodes), actors);
        *running = Some(Running { members: None, telling });
        Ok(())
    }

    /// Makes this story the current one.
    fn open<C: Cast>(
        self: &Arc<Self>,
        story: &'static Story<C::Move>,
        subject: Subject,
        cast: C,
    ) -> JoinHandle<()> {
        let (id, failure) = (story.id, None);
        self.current.send_replace(Some(Current {
            subject,
            progress: Progress { id, is_prepared: false, steps_done: 0, is_busy: true, failure },
            steps: story.steps.len(),
            watched_at: Instant::now(),
        }));
        tokio::spawn(Arc::clone(self).tell(story, cast))
    }

    fn request(&self, step: usize, is_slow_motion: bool) -> Result<(), StoryError> {
        let is_accepted = self.current.send_if_modified(|current| {
            let Some(Current { subject, progress, steps, .. }) = current else { return false };
            let waits = !progress.is_busy && progress.failure.is_none();
            let is_next = waits && step == progress.steps_done && step < *steps;
            if is_next {
                progress.is_busy = true;
                if let Subject::Store(cluster) = subject {
                    moves::restage(cluster, |staging| staging.is_slow_motion = is_slow_motion);
                }
            }
            is_next
        });
        if is_accepted { Ok(()) } else { Err(StoryError::OutOfTurn(step)) }
    }

    /// Runs the prologue, and then each step when the page requests it.
    async fn tell<C: Cast>(self: Arc<Self>, story: &'static Story<C::Move>, mut cast: C) {
        let mut current = self.current.subscribe();
        for steps_done in 0..=story.steps.len() {
            let _ = current.wait_for(|it| it.as_ref().is_some_and(|it| it.progress.is_busy)).await;
            let moves =
                steps_done.checked_sub(1).map_or(story.prologue, |at| story.steps[at].moves);
            let made = cast.play(moves).await;
            self.current.send_modify(|current| {
                let Some(Current { progress, .. }) = current else { return };
                progress.is_busy = false;
                match made {
                    Ok(()) => (progress.is_prepared, progress.steps_done) = (true, steps_done),
                    Err(error) => progress.failure = Some(error),
                }
            });
        }
    }
}
