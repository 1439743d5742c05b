//! An orderly stop, which loses no request and makes nobody wait for an election.

use std::sync::mpsc;
use std::time::Duration;

use kontiki_world::Clock;

use crate::event::Event;
use crate::machine::StateMachine;
use crate::orders::Orders;
use crate::runtime::inbox::Inbox;

const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Hands over all groups that this member leads, and returns when the engine can stop. That takes at most a little more than
/// two election timeouts. Groups without another voter that can be reached stay as they are.
pub async fn hand_over<S: StateMachine>(
    orders: &Orders<S>,
    inbox: &Inbox<S>,
    clock: &dyn Clock,
    election_timeout: Duration,
) {
    let (deadline, (answer, answers)) = (clock.now() + 2 * election_timeout, mpsc::channel());
    let (mut has_asked, mut quiet_from) = (false, clock.now());
    loop {
        if !std::mem::replace(&mut has_asked, true) {
            let answer = answer.clone();
            orders.leave(move |left| _ = answer.send(left));
        }
        if !inbox.post(Event::Received(Vec::new())) {
            return;
        }
        clock.sleep_until(clock.now() + LOOK_AGAIN).await;
        match answers.try_recv() {
            Ok(0) if clock.now() >= quiet_from => return,
            Ok(0) => has_asked = false,
            _ if clock.now() >= deadline => {
                return tracing::warn!("could not transfer leadership before shutting down");
            }
            // Until a follower hears of the new leader, it forwards proposals to this member, and they are lost unless this
            // member passes them on. By default the wait is more than two heartbeats.
            Ok(_) => (has_asked, quiet_from) = (false, clock.now() + election_timeout / 4),
            Err(_) => {}
        }
    }
}
