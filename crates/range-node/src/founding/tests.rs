//! Profiles for the tests of this crate.

use quorate_range_placement::{Release, Roster};

use super::*;

pub(crate) fn address(node: usize) -> Address {
    format!("n:{node}").parse().unwrap()
}

pub(crate) fn waiting(node: usize, list: &[usize]) -> Profile {
    let founders = list.iter().copied().map(address).collect();
    let standing = Standing::Waiting { founders, has_init: false, obstacles: Vec::new() };
    Profile {
        address: address(node),
        zone: "z".into(),
        incarnation: node as u64,
        run: 9,
        standing,
        release: Release::default(),
        postscript: Postscript::default(),
    }
}

pub(crate) fn cluster() -> Arc<Roster> {
    cluster_of(7, [&waiting(1, &[1])])
}

pub(crate) fn founded() -> Profile {
    Profile { standing: Standing::Founded(cluster()), ..waiting(1, &[1]) }
}
