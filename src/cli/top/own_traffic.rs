//! Removes `top`'s own requests and replies from the counters it reads, so that an idle router shows no traffic.

use crate::cli::agent::{Agent, Entity};
use crate::cli::stat::table::{get, text};

const COUNTERS: [&str; 2] = ["deliveriesIngress", "deliveriesEgress"];

/// Corrects the `entities` of type `kind` that `agent` has just queried. Only differences between two samples are
/// meaningful afterwards. The counters of a router reached through another one are left as they are.
pub(super) fn exclude(agent: &Agent, kind: &str, entities: &mut [Entity]) {
    let Some(requests) = agent.local_requests() else { return };
    let reply_name = agent.reply_to().rsplit('/').next().unwrap_or_default();
    let is_reply = |entity: &Entity, attribute| text(get(entity, attribute)).strip_prefix('L') == Some(reply_name);
    match kind {
        "router" => {
            for router in entities {
                subtract(router, requests);
            }
        }
        "router.address" => {
            for address in entities {
                if is_reply(address, "name") || get(address, "name") == "M0$management" {
                    subtract(address, requests);
                }
            }
        }
        "router.link" => {
            let Some(replies) = entities.iter().find(|link| is_reply(link, "owningAddr")) else { return };
            let connection = get(replies, "connectionId").clone();
            for link in entities.iter_mut().filter(|link| *get(link, "connectionId") == connection) {
                link.insert("deliveryCount".to_owned(), 0.into());
            }
        }
        _ => {}
    }
}

fn subtract(entity: &mut Entity, amount: u64) {
    for name in COUNTERS {
        if let Some(count) = get(entity, name).as_f64() {
            entity[name] = (count - amount as f64).into();
        }
    }
}
