//! The wall clock of the leader.

use etcd_membership::MemberId;

use super::RaftInternals;

impl<R: Send + 'static> RaftInternals<R> {
    /// The leader's Unix time, as far as this member knows it. Otherwise its own.
    pub fn leader_micros(&self) -> i64 {
        self.shared.clock.now_micros()
    }

    /// Tells how far another member's clock is ahead. If that member leads, and this one takes over with
    /// another time, the log gets [a jump](crate::StateMachine::apply_timed).
    pub fn set_clock_of(&self, member: MemberId, ahead_micros: i64) {
        if self.status().leader == Some(member) {
            self.shared.clock.follow(ahead_micros);
        }
    }
}
