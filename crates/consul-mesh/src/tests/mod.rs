mod fuzz;
mod scripts;
mod snapshots;

use quorate_registry::Registry;

use crate::intentions::load;
use crate::{Action, Callers, DefaultPolicy, stored};

fn callers(registry: &Registry, service: &str, default: Action) -> Callers {
    let documents = stored::guarding(registry, service);
    let entries = Vec::from_iter(documents.iter().map(|document| load(document).item));
    Callers::new(&entries, DefaultPolicy::OfAcls(default))
}
