//! Copies disks at any moment, or file by file between two moments, and starts the copies later.

use quorate_raft_founding::mark::Files;

use crate::Rng;
use crate::world::{Image, MS, Micros, Twin, World};

/// Copies that wait for their start.
const IMAGES_MAX: usize = 3;

#[derive(Default)]
pub(crate) struct Copier {
    images: Vec<Image>,
    /// A backup that ends with the next step.
    unfinished: Option<Image>,
    /// The machine that takes turns with the last copy.
    twin: Option<Twin>,
}

impl Copier {
    /// Takes one step. Returns the time until the next.
    pub(crate) fn act(&mut self, world: &mut World, rng: &mut Rng) -> Micros {
        if let Some(mut image) =
            self.unfinished.take().filter(|it| world.nodes().contains(&it.node))
        {
            world.prolong_copy(&mut image, rng);
            self.images.push(image);
        }
        self.images.retain(|image| world.nodes().contains(&image.node));
        if let Some(twin) = self.twin.as_mut().filter(|_| rng.chance(400)) {
            world.switch_to(twin);
        } else if self.images.len() as u64 <= rng.below(IMAGES_MAX as u64) {
            let node = world.any_node();
            let image = world.copy_disk(node);
            if rng.chance(600) {
                self.unfinished = Some(image);
            } else {
                self.images.push(image);
            }
        } else if self.twin.is_some() {
            // An original that has just returned does not know yet that it is outdated.
            self.twin.take_if(|twin| world.has_replaced(twin));
        } else if !world.has_doubts() {
            // Two outdated nodes at once could have had all copies of a write.
            let original = world.start_copy(self.images.remove(0), Files::Copied);
            self.twin = rng.chance(400).then_some(original);
        }
        rng.below(900 * MS)
    }
}
