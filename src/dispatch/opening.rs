//! Makes an admitted connection known to routing.

use super::{find, Dispatch, Report};
use crate::engine::RemoteOpen;
use crate::ids::ConnectionId;
use crate::time::Time;

impl Dispatch {
    pub(super) fn opened(&mut self, id: ConnectionId, open: RemoteOpen, now: Time) {
        if !self.check_router_handshake(id, &open) {
            return;
        }
        let Some(peer) = find(&mut self.peers, id) else { return };
        peer.opened = true;
        peer.facts.opened_at = now;
        peer.facts.container = open.container_id.as_str().into();
        peer.facts.properties = open.properties;
        let (connection, link_capacity) = (peer.number, peer.link_capacity);
        self.router.connection_opened(id, link_capacity);
        if !self.connector_opened(id) {
            self.report(Report::ConnectionOpened {
                connection,
                container_id: open.container_id,
                hostname: open.hostname,
                product: open.product,
                version: open.version,
            });
        }
        self.open_neighbor(id);
        self.open_edge_connection(id, now);
        self.container_opened(id);
    }
}
