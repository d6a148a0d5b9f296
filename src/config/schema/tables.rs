//! The tables: every entity, every attribute.

use super::Kind::{
    Boolean, Choice, Integer, Items, Map, Milliseconds, Path, Percent, Port, Properties, Quantity, Text, Words,
};
use super::Operation::{Create, Delete, Update};
use super::{Attribute, Entity, Kind, Operation, Served, Unserved};

const fn attribute(name: &'static str, kind: Kind, default: &'static str, description: &'static str) -> Attribute {
    Attribute { default: Some(default), ..unset(name, kind, description) }
}

const fn unset(name: &'static str, kind: Kind, description: &'static str) -> Attribute {
    Attribute {
        name,
        aliases: &[],
        kind,
        default: None,
        is_required: false,
        is_unique: false,
        can_create: true,
        can_update: false,
        is_hidden: false,
        is_deprecated: false,
        description,
        served: Served::Yes,
    }
}

/// What the router says, and nobody else.
const fn told(name: &'static str, kind: Kind, description: &'static str) -> Attribute {
    Attribute { can_create: false, ..unset(name, kind, description) }
}

impl Attribute {
    const fn or(mut self, aliases: &'static [&'static str]) -> Attribute {
        self.aliases = aliases;
        self
    }

    const fn required(mut self) -> Attribute {
        self.is_required = true;
        self
    }

    const fn unique(mut self) -> Attribute {
        self.is_unique = true;
        self
    }

    const fn updated(mut self) -> Attribute {
        self.can_update = true;
        self
    }

    const fn hidden(mut self) -> Attribute {
        self.is_hidden = true;
        self
    }

    const fn deprecated(mut self) -> Attribute {
        self.is_deprecated = true;
        self
    }

    const fn ignored(mut self, why: &'static str) -> Attribute {
        self.served = Served::WithoutEffect(why);
        self
    }
}

const SECONDS: Kind = Integer(1, 1_000_000);
const ANY_U32: Kind = Integer(0, u32::MAX as u64);
const ANY_U63: Kind = Integer(0, i64::MAX as u64);
const PHASE: Kind = Integer(0, 9);
const DIRECTION: Kind = Choice(&["in", "out"]);
const ROLE: Kind = Choice(&["normal", "inter-router", "route-container", "edge"]);
const FAMILY: Kind = Choice(&["IPv4", "IPv6"]);
const STRIP: Kind = Choice(&["in", "out", "both", "no"]);
const DISTRIBUTION: Kind = Choice(&["multicast", "closest", "balanced", "unavailable"]);
const FLOW_CONTROL: Kind = Choice(&["share", "capacity"]);
const CREDIT_SLACK: Kind = Percent(1000);
const LINK_CAPACITY: Kind = Integer(0, crate::limits::CONSUMER_WINDOW_MAX as u64);
const MODULES: Kind = Choice(&[
    "ROUTER",
    "ROUTER_CORE",
    "ROUTER_HELLO",
    "ROUTER_LS",
    "ROUTER_MA",
    "MESSAGE",
    "SERVER",
    "AGENT",
    "AUTHSERVICE",
    "CONTAINER",
    "ERROR",
    "POLICY",
    "HTTP",
    "CONN_MGR",
    "PYTHON",
    "PROTOCOL",
    "DEFAULT",
]);

/// Attributes that every entity has.
pub const EVERY_ENTITY: &[Attribute] = &[
    unset("name", Text, "Unique name; defaults to the identity").unique(),
    told("identity", Text, "Unique identifier assigned by the router").unique(),
    told("type", Text, "Full name of the entity type").required(),
];

const ROUTER: &[Attribute] = &[
    unset("id", Text, "Router id, also used as the AMQP container id; random if unset"),
    attribute(
        "mode",
        Choice(&["standalone", "interior", "edge"]),
        "standalone",
        "Whether the router runs alone, inside a network or at its edge",
    ),
    told("area", Text, "The area of the network; always 0"),
    told("version", Text, "The version of the router"),
    told("hostName", Text, "Host name of the machine"),
    attribute("helloIntervalSeconds", SECONDS, "1", "Interval between HELLO messages to neighboring routers")
        .or(&["helloInterval"]),
    attribute("helloMaxAgeSeconds", SECONDS, "3", "Time without a HELLO after which a neighbor is lost")
        .or(&["helloMaxAge"]),
    attribute("raIntervalSeconds", SECONDS, "30", "Seconds between router advertisements in a stable network")
        .or(&["raInterval"]),
    attribute(
        "raIntervalFluxSeconds",
        SECONDS,
        "4",
        "Seconds between router advertisements while the topology changes",
    )
    .or(&["raIntervalFlux"]),
    attribute("remoteLsMaxAgeSeconds", SECONDS, "60", "Seconds after which another router's link state is forgotten")
        .or(&["remoteLsMaxAge"]),
    unset("workerThreads", Integer(1, 1024), "Number of shards; defaults to one per available core"),
    unset("debugDumpFile", Path, "File for qdrouterd's allocator dump")
        .or(&["debugDump"])
        .ignored("Ringway writes no allocator dump"),
    unset("saslUsersFile", Path, "Users file written by ringway passwd; enables PLAIN and SCRAM"),
    unset("saslConfigDir", Path, "Directories with the SASL library's configuration").or(&["saslConfigPath"]),
    attribute("saslConfigName", Text, "qdrouterd", "Name of the SASL library's configuration, without .conf"),
    attribute(
        "allowResumableLinkRoute",
        Boolean,
        "yes",
        "Whether link routes may have links that outlive their connection",
    ),
    attribute("timestampsInUTC", Boolean, "no", "Log times in UTC instead of local time"),
    unset("timestampFormat", Text, "strftime(3) format of log times; %%06lu is microseconds"),
    attribute("allowUnsettledMulticast", Boolean, "no", "Unsettled multicast deliveries are always allowed")
        .deprecated()
        .ignored("unsettled multicast is always allowed"),
    attribute(
        "defaultDistribution",
        DISTRIBUTION,
        "balanced",
        "Distribution of addresses that match no address section",
    ),
    unset("metadata", Text, "Free text shown by management"),
    attribute(
        "flowControl",
        FLOW_CONTROL,
        "share",
        "share: senders share the consumers' capacity; capacity: each sender gets linkCapacity",
    ),
    attribute("creditSlack", CREDIT_SLACK, "100", "Extra sender credit, as a percentage of the consumers' windows"),
    attribute(
        "multicastStallSeconds",
        Integer(0, 86_400),
        "2",
        "If set explicitly: multicast consumers have no backlog and are skipped after this many seconds without credit",
    ),
    attribute(
        "multicastDetachSeconds",
        Integer(1, 86_400),
        "30",
        "Seconds without progress after which a multicast consumer is detached if an unsettled message waits for it",
    ),
    attribute("backlogMessages", Integer(0, 100_000_000), "10000", "Messages kept for each stalled destination"),
    attribute("backlogBytes", Quantity(1024), "16777216", "Bytes kept for each stalled destination"),
    attribute(
        "backlogOverflowSeconds",
        Integer(0, 86_400),
        "3",
        "Seconds without progress after which a full backlog overflows",
    ),
    attribute("drainWait", Milliseconds(60_000), "50", "Milliseconds that a consumer's drain waits for the senders"),
    unset(
        "memoryLimit",
        Quantity(1024),
        "Memory held for peers, at least 16m; defaults to half of the machine's or cgroup's memory",
    ),
    attribute("maxConnections", Integer(1, 1 << 24), "65535", "Maximum concurrent connections over all listeners"),
    attribute(
        "busyPollMicroseconds",
        Integer(0, 1_000_000),
        "0",
        "How long an idle shard polls before it sleeps (latency mode)",
    ),
    attribute(
        "ioBackend",
        Choice(&["auto", "io_uring", "epoll"]),
        "auto",
        "I/O backend; auto uses io_uring where it is available and epoll elsewhere",
    ),
    unset("cpuList", Text, "CPUs to run on, such as 0-3,8; by default all that the process may use"),
    attribute(
        "cpuPinning",
        Choice(&["auto", "on", "off"]),
        "auto",
        "Whether each shard is pinned to a CPU; auto pins unless a CPU quota applies",
    ),
];

const SSL_PROFILE: &[Attribute] = &[
    unset("ciphers", Text, "Allowed cipher suites, by their OpenSSL names"),
    unset("protocols", Text, "TLS versions that are allowed"),
    unset("caCertFile", Path, "Trusted CA certificates").or(&["certDb"]),
    unset("certFile", Path, "The certificate of the router"),
    unset("privateKeyFile", Path, "Private key of certFile").or(&["keyFile"]),
    unset("passwordFile", Path, "A file with the key's password").deprecated(),
    unset("password", Text, "The key's password: env:NAME, file:PATH, pass:WORD or literal:WORD").hidden(),
    unset("uidFormat", Text, "Which fields of a client's certificate make its user name"),
    unset("uidNameMappingFile", Text, "File that maps certificate user names to display names")
        .or(&["displayNameFile"]),
];

const AUTH_SERVICE_PLUGIN: &[Attribute] = &[
    unset("authService", Text, "host:port of the service").deprecated(),
    attribute("host", Text, "", "The service's host"),
    attribute("port", Port, "amqp", "The service's port"),
    unset("realm", Text, "Host name sent to the service in sasl-init").or(&["saslInitHostname"]),
    unset("sslProfile", Text, "The sslProfile of the connection to the service").or(&["authSslProfile"]),
];

const LISTENER: &[Attribute] = &[
    attribute("host", Text, "", "Host name or address to listen on; empty for all interfaces"),
    attribute("port", Port, "amqp", "Number or name of the port"),
    unset("socketAddressFamily", FAMILY, "Only addresses of this family").or(&["protocolFamily"]),
    attribute("role", ROLE, "normal", "Kind of peer: clients, interior routers, brokers or edge routers"),
    attribute("cost", Integer(1, i32::MAX as u64), "1", "Cost of a link to another router over this listener"),
    unset("sslProfile", Text, "Name of the sslProfile of its connections"),
    unset("saslMechanisms", Words, "SASL mechanisms that are offered"),
    attribute("authenticatePeer", Boolean, "no", "Require peers to authenticate"),
    unset("saslPlugin", Text, "Name of the authServicePlugin that authenticates peers"),
    attribute("requireEncryption", Boolean, "no", "Refuse unencrypted connections"),
    attribute("requireSsl", Boolean, "no", "Refuse connections without TLS"),
    unset("trustedCertsFile", Path, "CA certificates accepted for client certificates").or(&["trustedCerts"]),
    attribute("maxFrameSize", ANY_U32, "16384", "Maximum incoming frame size in bytes, at least 512"),
    attribute("maxSessions", ANY_U32, "32768", "Maximum sessions per connection"),
    unset("maxSessionFrames", ANY_U32, "Incoming window of a session, in frames"),
    attribute(
        "idleTimeoutSeconds",
        Integer(0, 4_294_967),
        "16",
        "Close a connection that is silent for this long; 0 disables the timeout",
    ),
    attribute(
        "initialHandshakeTimeoutSeconds",
        Integer(0, 4_294_967),
        "0",
        "Time allowed for opening a connection; 0 means 60",
    ),
    attribute("maxMessageSize", ANY_U63, "0", "Maximum message size in bytes; 0 for no limit"),
    attribute("maxLinks", Integer(1, 1 << 24), "65536", "Maximum links per connection"),
    attribute("maxUnsettled", Integer(1, 1 << 24), "131072", "Maximum unsettled deliveries per session and direction"),
    attribute("stripAnnotations", STRIP, "both", "Direction in which router annotations are removed"),
    attribute("linkCapacity", LINK_CAPACITY, "250", "Maximum outstanding deliveries per link"),
    attribute("multiTenant", Boolean, "no", "Addresses belong to the vhost that a client opened"),
    unset("failoverUrls", Items, "Alternative URLs advertised to clients").or(&["failoverList"]),
    attribute("healthz", Boolean, "yes", "An http listener answers /healthz"),
    attribute("metrics", Boolean, "yes", "An http listener answers /metrics"),
    attribute("websockets", Boolean, "yes", "An http listener accepts AMQP over WebSocket"),
    unset("allowedOrigins", Items, "Origins of other sites whose pages may open a WebSocket, or * for all"),
    attribute("http", Boolean, "no", "Serve HTTP on this port"),
    unset("httpRootDir", Path, "Directory of static files; implies http").or(&["httpRoot"]),
    attribute("messageLoggingComponents", Items, "none", "Message fields to log: none, all, or a list of names")
        .or(&["logMessage"]),
    unset("policyVhost", Text, "Vhost whose policy applies, regardless of the host name in the open frame"),
    unset("openProperties", Properties, "Extra properties for the router's open frame"),
];

const CONNECTOR: &[Attribute] = &[
    attribute("host", Text, "127.0.0.1", "Name or address of the peer"),
    attribute("port", Port, "amqp", "Number or name of its port"),
    unset("socketAddressFamily", FAMILY, "Only addresses of this family").or(&["protocolFamily"]),
    attribute(
        "role",
        ROLE,
        "normal",
        "Kind of connection: ordinary, to an interior router, to a broker, or an edge uplink",
    ),
    attribute("cost", Integer(1, i32::MAX as u64), "1", "Cost of the link to another router"),
    unset("sslProfile", Text, "Name of the sslProfile of the connection"),
    unset("saslMechanisms", Words, "SASL mechanisms that may be used"),
    attribute("allowRedirect", Boolean, "yes", "Allow the peer to redirect the connection"),
    attribute("maxFrameSize", ANY_U32, "16384", "Maximum incoming frame size in bytes, at least 512"),
    attribute("maxSessions", ANY_U32, "32768", "Maximum sessions per connection"),
    unset("maxSessionFrames", ANY_U32, "Incoming window of a session, in frames"),
    attribute(
        "idleTimeoutSeconds",
        Integer(0, 4_294_967),
        "16",
        "Close a connection that is silent for this long; 0 disables the timeout",
    ),
    attribute("stripAnnotations", STRIP, "both", "Direction in which router annotations are removed"),
    attribute("linkCapacity", LINK_CAPACITY, "250", "Maximum outstanding deliveries per link"),
    attribute("verifyHostname", Boolean, "yes", "Require the peer's certificate to match host").or(&["verifyHostName"]),
    unset("saslUsername", Text, "User name for authenticating to the peer"),
    unset("saslPassword", Text, "Password: env:NAME, file:PATH or pass:WORD").hidden(),
    attribute("messageLoggingComponents", Items, "none", "Message fields to log: none, all, or a list of names")
        .or(&["logMessage"]),
    unset("policyVhost", Text, "Vhost whose policy applies, regardless of the host name in the open frame"),
    unset("openProperties", Properties, "Extra properties for the router's open frame"),
    told("failoverUrls", Text, "Alternative URLs advertised by the peer").or(&["failoverList"]),
    told("connectionStatus", Text, "State of the connection"),
    told("connectionMsg", Text, "Latest status or error message"),
];

const LOG: &[Attribute] = &[
    unset("module", MODULES, "Log module; DEFAULT applies to modules without their own setting").required(),
    unset("enable", Text, "Levels to log: trace, debug, info, notice, warning, error, critical, none or default; + adds all higher levels").updated(),
    unset("includeTimestamp", Boolean, "Start each line with the time").or(&["timestamp"]).updated(),
    unset("includeSource", Boolean, "End each line with the source location").or(&["source"]).updated(),
    unset("outputFile", Text, "A file, stdout, stderr or syslog").or(&["output"]).updated(),
];

const ADDRESS: &[Attribute] = &[
    unset("prefix", Text, "Addresses that begin with these tokens"),
    unset("pattern", Text, "Address pattern: * matches one token, # zero or more"),
    attribute("distribution", DISTRIBUTION, "balanced", "How consumers are chosen"),
    attribute("waypoint", Boolean, "no", "Messages go through a broker's queue on their way"),
    unset("ingressPhase", PHASE, "Phase in which producers' messages come in"),
    unset("egressPhase", PHASE, "Phase in which consumers take messages"),
    unset("priority", PHASE, "Priority of its messages on links between routers"),
    attribute("enableFallback", Boolean, "no", "Messages without a consumer go to a fallback"),
    unset("flowControl", FLOW_CONTROL, "Overrides the router's flowControl"),
    unset("creditSlack", CREDIT_SLACK, "Overrides the router's creditSlack"),
    unset("alertCountUp", Quantity(1000), "Raise an alert when the depth reaches this many messages"),
    unset("alertCountDown", Quantity(1000), "Clear the alert at this depth; defaults to half of alertCountUp"),
    unset("alertSizeUp", Quantity(1024), "Raise an alert when the depth reaches this many bytes"),
    unset("alertSizeDown", Quantity(1024), "Clear the alert at this depth; defaults to half of alertSizeUp"),
];

const LINK_ROUTE: &[Attribute] = &[
    unset("prefix", Text, "Addresses that begin with these tokens"),
    unset("pattern", Text, "Address pattern: * matches one token, # zero or more"),
    unset("addExternalPrefix", Text, "Prefix added to the address sent to the container"),
    unset("delExternalPrefix", Text, "Prefix removed from the address sent to the container"),
    unset("containerId", Text, "The container whose links are routed"),
    unset("connection", Text, "Name of the connector or listener whose links are routed"),
    attribute("distribution", Choice(&["linkBalanced"]), "linkBalanced", "How containers are chosen"),
    unset("direction", DIRECTION, "in for senders, out for receivers, as the router sees them").or(&["dir"]).required(),
    told("operStatus", Choice(&["inactive", "active"]), "Whether the container is connected"),
];

const AUTO_LINK: &[Attribute] = &[
    unset("address", Text, "The address whose messages the link carries").or(&["addr"]).required(),
    unset("direction", DIRECTION, "in from the container, out to it").or(&["dir"]).required(),
    unset("phase", PHASE, "Address phase; defaults to 1 for in and 0 for out"),
    unset("containerId", Text, "The container that the link goes to"),
    unset("connection", Text, "Name of the connector or listener to attach over"),
    unset("externalAddress", Text, "Name of the node in the container").or(&["externalAddr"]),
    attribute("fallback", Boolean, "no", "Use the link as the address's fallback destination"),
    told("linkRef", Text, "Identity of the link, while there is one"),
    told(
        "operStatus",
        Choice(&["inactive", "attaching", "failed", "active", "quiescing", "idle"]),
        "State of the link",
    ),
    told("lastError", Text, "Why the last attempt failed"),
];

const EXCHANGE: &[Attribute] = &[
    unset("address", Text, "Messages to this address are matched with the bindings").required(),
    unset("phase", PHASE, "Phase of the address"),
    unset("alternateAddress", Text, "Where messages go that nothing matches"),
    unset("alternatePhase", PHASE, "Phase of that address"),
    attribute("matchMethod", Choice(&["amqp", "mqtt"]), "amqp", "How keys are matched"),
    told("bindingCount", ANY_U63, "Bindings of the exchange"),
    told("receivedCount", ANY_U63, "Messages that came"),
    told("droppedCount", ANY_U63, "Messages that nothing matched"),
    told("forwardedCount", ANY_U63, "Messages that went on"),
    told("divertedCount", ANY_U63, "Messages that went to the alternate address"),
];

const BINDING: &[Attribute] = &[
    unset("exchangeName", Text, "Name of the exchange").required(),
    unset("bindingKey", Text, "Subjects that match; all where it is absent"),
    unset("nextHopAddress", Text, "Where messages that match go").required(),
    unset("nextHopPhase", PHASE, "Phase of that address"),
    told("matchedCount", ANY_U63, "Messages that matched"),
];

const CONNECTION_LINK_ROUTE: &[Attribute] = &[
    unset("pattern", Text, "Address pattern: * matches one token, # zero or more").required(),
    unset("direction", DIRECTION, "in for senders, out for receivers, as the router sees them").required(),
    told("containerId", Text, "The container at the other end of the connection"),
];

const POLICY_ATTRIBUTES: &[Attribute] = &[
    attribute("maxConnections", Integer(0, 65_535), "65535", "Maximum concurrent client connections"),
    attribute("maxMessageSize", ANY_U63, "0", "Maximum message size in bytes; 0 for no limit"),
    attribute("enableVhostPolicy", Boolean, "no", "Enforce vhost policies"),
    attribute("enableVhostNamePatterns", Boolean, "no", "Names of vhosts are patterns"),
    attribute("policyDir", Path, "", "Directory of .json files that define vhosts"),
    attribute("defaultVhost", Text, "$default", "Vhost for clients that match no other"),
    told("connectionsProcessed", ANY_U63, "Connections so far"),
    told("connectionsDenied", ANY_U63, "Connections that were denied"),
    told("connectionsCurrent", ANY_U63, "Connections at present"),
    told("linksDenied", ANY_U63, "Links that were denied"),
    told("maxMessageSizeDenied", ANY_U63, "Messages that were too large"),
    told("totalDenials", ANY_U63, "Total number of denials"),
];

const VHOST: &[Attribute] = &[
    unset("hostname", Text, "Host name that clients send in the open frame").or(&["id"]).required(),
    unset("aliases", Items, "Other host names of this vhost").updated(),
    attribute("maxConnections", Integer(0, 65_535), "65535", "Maximum concurrent connections").updated(),
    unset("maxMessageSize", ANY_U63, "Maximum message size in bytes; 0 for no limit").updated(),
    attribute("maxConnectionsPerUser", Integer(0, 65_535), "65535", "Maximum connections per user").updated(),
    attribute("maxConnectionsPerHost", Integer(0, 65_535), "65535", "Maximum connections per remote host").updated(),
    attribute("allowUnknownUser", Boolean, "no", "Assign users who are in no group to the group $default").updated(),
    unset("groups", Map, "Groups of users and what each may do").updated(),
];

const GROUP: &[Attribute] = &[
    unset("users", Items, "Names of the users, * for all"),
    unset("remoteHosts", Items, "Hosts that they may connect from: names, addresses, ranges, * for all"),
    unset("maxConnectionsPerUser", Integer(0, 65_535), "Maximum connections per user"),
    unset("maxConnectionsPerHost", Integer(0, 65_535), "Maximum connections per remote host"),
    unset("maxMessageSize", ANY_U63, "Maximum message size in bytes; 0 for no limit"),
    unset("maxFrameSize", ANY_U32, "Largest frame, in bytes"),
    unset("maxSessionWindow", ANY_U32, "Incoming window of a session, in bytes"),
    unset("maxSessions", ANY_U32, "Maximum sessions per connection"),
    attribute("maxSenders", ANY_U32, "2147483647", "Maximum senders per connection"),
    attribute("maxReceivers", ANY_U32, "2147483647", "Maximum receivers per connection"),
    attribute("allowDynamicSource", Boolean, "no", "Allow receivers with a dynamic address"),
    attribute("allowAnonymousSender", Boolean, "no", "Allow senders without a target address"),
    attribute("allowUserIdProxy", Boolean, "no", "Allow messages with another user's user-id"),
    attribute("allowWaypointLinks", Boolean, "yes", "Allow waypoint links"),
    attribute("allowDynamicLinkRoutes", Boolean, "yes", "Allow connection-scoped link routes"),
    attribute("allowAdminStatusUpdate", Boolean, "yes", "Allow closing connections through management"),
    attribute("allowManagementChanges", Boolean, "yes", "Allow management operations that change a router"),
    attribute("allowFallbackLinks", Boolean, "yes", "Allow fallback links"),
    unset("sources", Items, "Addresses that may be received from: names, names that end in *"),
    unset("targets", Items, "Addresses that may be sent to: names, names that end in *"),
    unset("sourcePattern", Items, "Patterns of addresses that may be received from"),
    unset("targetPattern", Items, "Patterns of addresses that may be sent to"),
];

const fn entity(
    name: &'static str,
    operations: &'static [Operation],
    attributes: &'static [Attribute],
    description: &'static str,
) -> Entity {
    Entity {
        name,
        type_name: name,
        description,
        is_single: false,
        is_in_files: true,
        operations,
        attributes,
        unserved: None,
    }
}

impl Entity {
    const fn of_type(mut self, type_name: &'static str) -> Entity {
        self.type_name = type_name;
        self
    }

    const fn single(mut self) -> Entity {
        self.is_single = true;
        self
    }

    const fn not_in_files(mut self) -> Entity {
        self.is_in_files = false;
        self
    }

    const fn unserved(mut self, feature: &'static str, instead: &'static str) -> Entity {
        self.unserved = Some(Unserved { feature, instead, closes: false });
        self
    }
}

const fn foreign(name: &'static str) -> Entity {
    entity(name, &[Create, Delete], &[], "A listener or connector for another protocol")
        .unserved("other protocols", "it is left out")
}

/// All entities that can be configured. One without attributes takes any: it is refused as a whole, and management doesn't
/// have it.
pub const ENTITIES: &[Entity] = &[
    entity("router", &[], ROUTER, "Router-wide settings").single(),
    entity(
        "sslProfile",
        &[Create, Delete],
        SSL_PROFILE,
        "Certificates and settings of TLS, for listeners and connectors",
    ),
    entity("authServicePlugin", &[Create, Delete], AUTH_SERVICE_PLUGIN, "A remote authentication service"),
    entity("listener", &[Create, Delete], LISTENER, "A port on which connections are accepted"),
    entity("connector", &[Create, Delete], CONNECTOR, "An outgoing connection that the router keeps open"),
    entity("log", &[Update], LOG, "Levels and output of a log module"),
    entity("address", &[Create, Delete], ADDRESS, "Settings for addresses that match a prefix or pattern")
        .of_type("router.config.address"),
    entity("linkRoute", &[Create, Delete], LINK_ROUTE, "Addresses whose links are routed to a container")
        .of_type("router.config.linkRoute"),
    entity("autoLink", &[Create, Delete], AUTO_LINK, "A link that the router attaches to a container by itself")
        .of_type("router.config.autoLink"),
    entity("exchange", &[Create, Delete], EXCHANGE, "An address whose messages go on by their subject")
        .of_type("router.config.exchange")
        .unserved("exchanges", "it is left out"),
    entity("binding", &[Create, Delete], BINDING, "Which messages of an exchange go where")
        .of_type("router.config.binding")
        .unserved("exchanges", "it is left out"),
    entity(
        "connectionLinkRoute",
        &[Create, Delete],
        CONNECTION_LINK_ROUTE,
        "A link route that lives as long as the connection that asked for it",
    )
    .of_type("router.connection.linkRoute")
    .not_in_files(),
    entity("policy", &[], POLICY_ATTRIBUTES, "Global policy settings").single(),
    entity("vhost", &[Create, Update, Delete], VHOST, "Policy for a virtual host"),
    entity("vhostUserGroupSettings", &[], GROUP, "Policy for a user group of a vhost").not_in_files(),
    foreign("tcpListener"),
    foreign("tcpConnector"),
    foreign("httpListener"),
    foreign("httpConnector"),
];
