//! Words about links that engine and routing share.

/// Which way a link's deliveries go.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Direction {
    /// From the peer to the router: the peer is the sender.
    Incoming,
    /// From the router to the peer: the peer is the receiver.
    Outgoing,
}

impl Direction {
    /// As logs and management say it.
    pub fn word(self) -> &'static str {
        match self {
            Direction::Incoming => "in",
            Direction::Outgoing => "out",
        }
    }
}

/// Settlement mode of a link's sender (AMQP 1.0, section 2.8.2).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SenderSettleMode {
    Unsettled,
    Settled,
    #[default]
    Mixed,
}

impl SenderSettleMode {
    /// Whether a delivery is sent settled that is so, or isn't, for who sends it.
    #[inline]
    pub fn settles(self, settled: bool) -> bool {
        match self {
            SenderSettleMode::Settled => true,
            SenderSettleMode::Unsettled => false,
            SenderSettleMode::Mixed => settled,
        }
    }
}

/// Settlement mode of a link's receiver (section 2.8.3).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReceiverSettleMode {
    #[default]
    First,
    Second,
}

/// A source or target, as far as routing asks.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub enum Terminus {
    /// Absent, or null. On an incoming link a null target's address: see `Node { address: None }`.
    #[default]
    Absent,
    Node {
        address: Option<String>,
        dynamic: bool,
    },
    /// A transaction coordinator (targets).
    Coordinator,
}

/// A router's place in a network (`router.mode`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Mode {
    #[default]
    Standalone,
    Interior,
    Edge,
}

impl Mode {
    /// Returns the name used in configuration and management.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Mode::Standalone => "standalone",
            Mode::Interior => "interior",
            Mode::Edge => "edge",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Mode> {
        [Mode::Standalone, Mode::Interior, Mode::Edge].into_iter().find(|mode| mode.name() == name)
    }
}

/// The `role` of a listener or connector, and so of its connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Role {
    #[default]
    Normal,
    InterRouter,
    RouteContainer,
    Edge,
}

impl Role {
    /// Returns the name used in configuration and management.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Role::Normal => "normal",
            Role::InterRouter => "inter-router",
            Role::RouteContainer => "route-container",
            Role::Edge => "edge",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Role> {
        [Role::Normal, Role::InterRouter, Role::RouteContainer, Role::Edge].into_iter().find(|role| role.name() == name)
    }
}
