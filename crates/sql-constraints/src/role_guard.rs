//! Runs an owner's code with the owner's rights.

use quorate_sql_exec::RoleSwitch;
use quorate_sql_types::Oid;

use crate::Enforcer;

/// Has a transaction and its session.
pub trait InSession {
    /// Lends both.
    fn session(&mut self) -> Enforcer<'_>;
}

impl InSession for Enforcer<'_> {
    fn session(&mut self) -> Enforcer<'_> {
        Enforcer { transaction: self.transaction, host: self.host }
    }
}

/// Switches the role until it is dropped, also by a cancel.
pub struct RoleGuard<'a, C: InSession> {
    /// What runs with the new role.
    pub context: &'a mut C,
    previous: Oid,
}

impl<'a, C: InSession> RoleGuard<'a, C> {
    /// Checks no rights.
    pub fn new(context: &'a mut C, role: Oid, reason: RoleSwitch) -> Self {
        let Enforcer { transaction, host } = context.session();
        let previous = transaction.user();
        transaction.set_user(role);
        host.enter_role(role, reason);
        Self { context, previous }
    }
}

impl<C: InSession> Drop for RoleGuard<'_, C> {
    fn drop(&mut self) {
        let Enforcer { transaction, host } = self.context.session();
        transaction.set_user(self.previous);
        host.leave_role();
    }
}
