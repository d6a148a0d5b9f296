//! A destination that keeps consuming loses nothing, and a multicast subscriber that stays attached misses no
//! unsettled message.

use super::{Checker, Standing};
use crate::sim::model::{spread_of, LinkRecord, Model, Progress, Spread};
use crate::sim::world::World;

pub struct Lossless;

impl Checker for Lossless {
    fn name(&self) -> &'static str {
        "lossless"
    }

    fn quiet(&mut self, model: &Model, world: &World, _: &[Standing]) -> Result<(), String> {
        // A router at its memory limit turns new messages away.
        if world.was_full() {
            return Ok(());
        }
        let skips = world.dispatches().any(|dispatch| dispatch.router().backlog_settings().skips_subscribers);
        for (key, message) in &model.messages {
            if message.progress != Progress::Complete || !model.link(message.sender).is_live() {
                continue;
            }
            let is_receiver = |link: &LinkRecord| !link.sends && link.address.as_deref() == Some(&message.address);
            let receivers = || model.links.iter().filter(|(_, link)| is_receiver(link));
            let can_take = |link: &LinkRecord| link.is_live() && !link.is_too_small_for(message);
            let was_there = |link: &LinkRecord| link.attached_at.is_some_and(|at| at < message.begun_at);
            for (number, link) in receivers().filter(|(_, link)| can_take(link) && was_there(link)) {
                let keeps_consuming = link.keeps_consuming(model.now);
                let is_lost = match spread_of(&message.address) {
                    Spread::Multicast if !skips => {
                        (keeps_consuming || !message.settled) && message.copies.iter().all(|copy| copy.link != *number)
                    }
                    Spread::Anycast => {
                        keeps_consuming && message.copies.is_empty() && receivers().all(|(_, link)| can_take(link))
                    }
                    _ => false,
                };
                if is_lost {
                    return Err(format!("message {key} never reached {number:?} ({link:?}): {message:?}"));
                }
            }
        }
        Ok(())
    }
}
