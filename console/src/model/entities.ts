// The management attributes that the console reads. Each value is the default for a router that lacks the attribute.

export const ENTITIES = {
  router: {
    id: "",
    mode: "",
    version: "",
    uptimeSeconds: 0,
    residentMemory: 0,
    linkCount: 0,
    deliveriesIngress: 0,
    deliveriesEgress: 0,
    deliveriesTransit: 0,
  },
  "router.node": { id: "", cost: -1 },
  connection: {
    identity: "",
    container: "",
    host: "",
    role: "",
    dir: "",
    user: "",
    sasl: "",
    sslProto: "",
    uptimeSeconds: 0,
    properties: {} as Record<string, unknown>,
  },
  "router.address": {
    key: "",
    distribution: "",
    localInLinks: 0,
    subscriberCount: 0,
    remoteCount: 0,
    deliveriesIngress: 0,
    deliveriesEgress: 0,
    deliveriesTransit: 0,
    depthMessages: 0,
    depthBytes: 0,
    settleMicrosecondsP50: 0,
    settleMicrosecondsP99: 0,
    alertCountUp: 0,
    alertCountDown: 0,
    alertSizeUp: 0,
    alertSizeDown: 0,
    aboveCountThreshold: false,
    aboveSizeThreshold: false,
  },
  "router.link": {
    identity: "",
    connectionId: "",
    linkName: "",
    linkType: "",
    linkDir: "",
    owningAddr: "",
    deliveryCount: 0,
    undeliveredCount: 0,
    unsettledCount: 0,
    creditAvailable: 0,
    creditWindow: -1,
    zeroCreditSeconds: 0,
    settleRate: 0,
  },
};

export type EntityType = keyof typeof ENTITIES;
export type Entity<T extends EntityType> = (typeof ENTITIES)[T];

/** Messages per second. Unknown until two samples exist. */
export type Rate = number | undefined;

export type Summary = Entity<"router"> & { rateIn: Rate; rateOut: Rate; rateTransit: Rate };
export type Connection = Entity<"connection"> & { router: string };
export type Address = Entity<"router.address"> & { router: string; rateIn: Rate; rateOut: Rate; rateTransit: Rate };
export type Link = Entity<"router.link"> & { router: string; connection?: Connection; rate: Rate; isStalled: boolean };

/** One side of a threshold being crossed. */
export interface ThresholdEvent {
  time: number;
  router: string;
  key: string;
  isRaised: boolean;
  unit: "messages" | "bytes";
  depth: number;
  threshold: number;
}

/** Strips the class and the default phase from an address's key. */
export function addressName(key: string): string {
  if (!key.startsWith("M")) return key.slice(1);
  const phase = key[1] === "F" ? "fallback" : `phase ${key[1]}`;
  return key[1] === "0" ? key.slice(2) : `${key.slice(2)} (${phase})`;
}

/** Whether an address serves management, routing or replies. */
export function isInternal(key: string): boolean {
  return !/^[MCDEF]/.test(key) || /^M._?\$/.test(key);
}

export function isAlerting(address: Address): boolean {
  return address.aboveCountThreshold || address.aboveSizeThreshold;
}

/** Whether a router has clients on an address, or an alert. Routers that only pass its messages on do not count. */
export function isInUse(address: Address): boolean {
  return address.localInLinks + address.subscriberCount + address.deliveriesIngress > 0 || isAlerting(address);
}

export function outstanding(link: Entity<"router.link">): number {
  return link.undeliveredCount + link.unsettledCount;
}
