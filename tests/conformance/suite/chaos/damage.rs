//! Damage on several members at once. Each marked value keeps one intact copy, and no more.

use std::time::Duration;

use testkit::process::until;

use super::disks::{damage, zero_last_sector};
use super::testbed::Testbed;
use super::{MEMBERS, hold};

/// A store is written at least every two seconds.
const FLUSH: Duration = Duration::from_millis(2500);
/// Bytes on both sides of a mark, so that no two marks share a page.
const PADDING_BYTES: usize = 5000;

/// A value that only one of the victims keeps intact.
struct Marked {
    keeper: usize,
    mark: String,
    value: String,
}

/// The members that are damaged together, and the length of their logs before that.
struct Victims {
    members: Vec<usize>,
    values: Vec<Marked>,
    logged: [usize; MEMBERS.len()],
}

/// Damages all members while they run.
pub(super) async fn all_running(bed: &mut Testbed) {
    let victims = Victims::prepare(bed, bed.mortal().to_vec()).await;
    victims.damage(bed).await;
    victims.until_repaired(bed).await;
}

/// Damages two members while the third is down. They must repair each other.
pub(super) async fn while_one_is_down(bed: &mut Testbed) {
    let down = *bed.random.choose(bed.mortal());
    let others = bed.mortal().iter().copied().filter(|&member| member != down).collect();
    let victims = Victims::prepare(bed, others).await;
    bed.cluster.kill(down);
    victims.damage(bed).await;
    victims.until_repaired(bed).await;
    bed.start_scrubbing(down);
}

/// Kills and damages all members. One of them also loses the last sector of its log.
pub(super) async fn all_killed(bed: &mut Testbed) {
    let victims = Victims::prepare(bed, bed.mortal().to_vec()).await;
    victims.members.iter().for_each(|&member| bed.cluster.kill(member));
    victims.damage(bed).await;
    let member = *bed.random.choose(&victims.members);
    zero_last_sector(&bed.cluster.data_directory(member).join("log"));
    victims.members.iter().for_each(|&member| bed.start_scrubbing(member));
    victims.until_repaired(bed).await;
}

impl Victims {
    async fn prepare(bed: &mut Testbed, members: Vec<usize>) -> Self {
        let mut values = Vec::new();
        for &keeper in &members {
            bed.ensure_scrubbing(keeper).await;
            let (mark, padding) =
                (format!("~{:016x}", bed.random.number()), ".".repeat(PADDING_BYTES));
            // Twice, because the end of a sector may split one.
            let value = format!("{padding}{mark}{mark}{padding}");
            bed.cluster.put(keeper, &format!("marked{keeper}"), &value).await;
            values.push(Marked { keeper, mark, value });
        }
        hold(FLUSH).await;
        Self { members, values, logged: MEMBERS.map(|member| bed.cluster.log(member).len()) }
    }

    async fn damage(&self, bed: &mut Testbed) {
        for &member in &self.members {
            let parts = *bed.random.choose(&[&["log"][..], &["store"], &["log", "store"]]);
            // A single victim has its copies on the other members.
            let is_hit = |value: &&Marked| value.keeper != member || self.members.len() == 1;
            for (value, part) in self
                .values
                .iter()
                .filter(is_hit)
                .flat_map(|value| parts.iter().map(move |part| (value, part)))
            {
                damage(&bed.cluster.data_directory(member).join(part), &value.mark).await;
            }
        }
    }

    async fn until_repaired(&self, bed: &Testbed) {
        for &member in &self.members {
            let log = || bed.cluster.log(member)[self.logged[member]..].to_owned();
            let is_clean = async || {
                let since = log().rsplit_once("repaired the data").map(|(_, rest)| rest.to_owned());
                since.is_some_and(|since| since.contains("no damage"))
            };
            until(&format!("the repair of m{member}"), is_clean).await;
            assert!(!log().contains("member stopped"), "{}", log());
            for Marked { keeper, value, .. } in &self.values {
                let read = async || bed.cluster.get(member, &format!("marked{keeper}")).await;
                until("a read", async || read().await.is_ok()).await;
                assert!(read().await.expect("it serves") == Some(value.clone().into_bytes()));
            }
        }
    }
}
