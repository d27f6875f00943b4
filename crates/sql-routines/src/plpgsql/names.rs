//! The names of variables and labels. They form a tree, and a statement sees one path to its root.

use quorate_sql_types::work;

use super::program::Slot;

/// The innermost name that a statement sees.
#[derive(Clone, Copy, Default)]
pub(super) struct Visible(Option<usize>);

#[derive(Default)]
pub(super) struct Names(Vec<Name>);

struct Name {
    /// Empty for a block or a loop without a label.
    text: String,
    /// `None` for the start of a block or a loop.
    slot: Option<usize>,
    outer: Visible,
}

/// The variable that the first parts of a name mean.
pub(super) struct Found {
    pub(super) slot: usize,
    /// 2 if the first is a label.
    pub(super) parts_used: usize,
}

impl Names {
    pub(super) fn add_label(&mut self, label: &str, visible: &mut Visible) {
        self.0.push(Name { text: label.into(), slot: None, outer: *visible });
        *visible = Visible(Some(self.0.len() - 1));
    }

    pub(super) fn add_variable(&mut self, name: &str, slot: usize, visible: &mut Visible) {
        self.0.push(Name { text: name.into(), slot: Some(slot), outer: *visible });
        *visible = Visible(Some(self.0.len() - 1));
    }

    fn outwards(&self, visible: Visible) -> impl Iterator<Item = &Name> {
        let at = |visible: Visible| visible.0.map(|place| &self.0[place]);
        work::stepping(std::iter::successors(at(visible), move |name| at(name.outer)))
    }

    /// Whether the innermost block has declared it.
    pub(super) fn is_local(&self, text: &str, visible: Visible) -> bool {
        self.outwards(visible).take_while(|name| name.slot.is_some()).any(|name| name.text == text)
    }

    /// Only a row has fields, so a scalar hides no label or table of its name.
    pub(super) fn find(
        &self,
        parts: &[impl AsRef<str>],
        visible: Visible,
        slots: &[Slot],
    ) -> Option<Found> {
        let is_part = |place: usize, name: &Name| {
            parts.get(place).is_some_and(|part| part.as_ref() == name.text)
        };
        // A variable of the current block that the second part would mean, if the first is its label.
        let mut qualified = None;
        for name in self.outwards(visible) {
            let Some(slot) = name.slot else {
                match qualified.take() {
                    Some(slot) if is_part(0, name) => return Some(Found { slot, parts_used: 2 }),
                    _ => continue,
                }
            };
            let suits = |place| {
                is_part(place, name)
                    && (parts.len() == place + 1 || slots[slot].declared.ty.is_row())
            };
            if suits(0) {
                return Some(Found { slot, parts_used: 1 });
            }
            qualified = qualified.or(suits(1).then_some(slot));
        }
        None
    }
}
