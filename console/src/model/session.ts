// One AMQP connection over WebSocket: the login, management requests and threshold events.

import rhea, {
  type Connection,
  type ConnectionOptions,
  type EventContext,
  type Message,
  type Receiver,
  type Sender,
} from "rhea";
import { ENTITIES, type Entity, type EntityType, type ThresholdEvent } from "./entities";

const PAGE_ROWS = 1000;
const TIMEOUT_MS = 15_000;

export interface Credentials {
  username: string;
  password: string;
}

export interface Observer {
  opened(router: string): void;
  /** `refusal` is set if the router turned the user down, so that reconnecting is pointless. */
  closed(refusal?: string): void;
  threshold(event: ThresholdEvent): void;
}

interface Page {
  attributeNames: string[];
  results: unknown[][];
}

export class Session {
  /** False if policy denies the subscription. */
  hasEvents = true;
  private isClosed = false;
  private readonly connection: Connection;
  private readonly replies: Receiver;
  private readonly senders = new Map<string, Sender>();
  private readonly attributes = new Map<string, Record<string, string[]>>();
  private readonly pending = new Map<string, { node: string; settle(reply: Message | Error): void }>();
  private nextId = 0;

  constructor(
    credentials: Credentials | undefined,
    private readonly observer: Observer,
  ) {
    const container = rhea.create_container({ id: `console-${rhea.generate_uuid().slice(0, 8)}` });
    const mechanisms = container.sasl.client_mechanisms();
    if (credentials) {
      mechanisms.enable_plain(credentials.username, credentials.password);
    } else {
      mechanisms.enable_external();
      mechanisms.enable_anonymous("anonymous");
    }
    const url = new URL(".", location.href).href.replace(/^http/, "ws");
    this.connection = container.connect({
      connection_details: container.websocket_connect(WebSocket)(url, ["amqp"], undefined),
      hostname: new URLSearchParams(location.search).get("vhost") ?? location.hostname,
      sasl_mechanisms: mechanisms,
      idle_time_out: TIMEOUT_MS,
      reconnect: false,
    } as unknown as ConnectionOptions);

    container.on("connection_error", ({ error, connection }: EventContext) => {
      const { condition = "" } = (error ?? connection.error ?? {}) as { condition?: string };
      const isRefusal = !this.replies.source && /unauthorized-access|resource-limit-exceeded/.test(condition);
      this.end(isRefusal ? describe(error ?? connection.error) : undefined);
    });
    for (const event of ["connection_close", "disconnected", "protocol_error", "error"]) {
      container.on(event, () => this.end());
    }

    this.replies = this.connection.open_receiver({ source: { dynamic: true, address: undefined as never } });
    this.replies.on("receiver_open", () => {
      if (this.replies.source?.address) observer.opened(this.connection.container_id);
    });
    this.replies.on("receiver_error", () => this.linkFailed(this.replies));
    this.replies.on("message", ({ message }: EventContext) => {
      if (message) this.pending.get(String(message.correlation_id))?.settle(message);
    });
    this.subscribe();
  }

  /** Closes the connection without telling the observer. */
  close(): void {
    this.isClosed = true;
    this.connection.close();
    for (const request of this.pending.values()) request.settle(new Error("disconnected"));
  }

  /** Returns all entities of a type from the management node with the address `node`. */
  async query<T extends EntityType>(node: string, type: T): Promise<Entity<T>[]> {
    const entityType = `org.apache.qpid.dispatch.${type}`;
    // qdrouterd does not answer a query that names an attribute it lacks.
    const known = this.attributes.get(node) ?? (await this.request<Record<string, string[]>>(node, "GET-ATTRIBUTES"));
    this.attributes.set(node, known);
    const attributeNames = Object.keys(ENTITIES[type]).filter((name) => known[entityType]?.includes(name));
    const rows: Entity<T>[] = [];
    for (;;) {
      const range = { offset: rhea.types.wrap_int(rows.length), count: rhea.types.wrap_int(PAGE_ROWS) };
      const page = await this.request<Page>(node, "QUERY", { entityType, ...range }, { attributeNames });
      for (const values of page.results) {
        const row: Record<string, unknown> = { ...ENTITIES[type] };
        for (const [index, name] of page.attributeNames.entries()) row[name] = values[index] ?? row[name];
        rows.push(row as Entity<T>);
      }
      if (page.results.length < PAGE_ROWS) return rows;
    }
  }

  /** Fails the requests to a node and drops its link. The next request starts afresh. */
  release(node: string, reason: string): void {
    this.senders.get(node)?.close();
    this.senders.delete(node);
    this.attributes.delete(node);
    for (const request of this.pending.values()) if (request.node === node) request.settle(new Error(reason));
  }

  private request<T>(node: string, operation: string, properties: object = {}, body: object = {}): Promise<T> {
    if (this.isClosed) return Promise.reject(new Error("disconnected"));
    return new Promise((resolve, reject) => {
      const id = String(this.nextId++);
      const timer = setTimeout(() => this.release(node, "no answer"), TIMEOUT_MS);
      const settle = (reply: Message | Error): void => {
        clearTimeout(timer);
        this.pending.delete(id);
        if (reply instanceof Error) reject(reply);
        else if (reply.application_properties?.statusCode === 200) resolve(reply.body);
        else reject(new Error(reply.application_properties?.statusDescription));
      };
      this.pending.set(id, { node, settle });
      const sender = this.sender(node);
      const application_properties = { operation, type: "org.amqp.management", name: "self", ...properties };
      const send = (): void => {
        sender.send({ correlation_id: id, reply_to: this.replies.source.address, application_properties, body });
      };
      // In rhea, a message that waits for credit blocks all links of its session.
      if (sender.sendable()) send();
      else sender.once("sendable", send);
    });
  }

  private sender(node: string): Sender {
    const known = this.senders.get(node);
    if (known) return known;
    const sender = this.connection.open_sender(node);
    sender.on("released", () => this.release(node, "unreachable"));
    sender.on("rejected", () => this.release(node, "request rejected"));
    sender.on("sender_error", () =>
      node === "$management" ? this.linkFailed(sender) : this.release(node, describe(sender.error)),
    );
    this.senders.set(node, sender);
    return sender;
  }

  private subscribe(): void {
    const events = this.connection.open_receiver("$events.threshold");
    events.on("receiver_error", () => {
      this.hasEvents = false;
    });
    events.on("message", ({ message }: EventContext) => {
      const body = message?.body;
      if (body?.router !== this.connection.container_id) return;
      this.observer.threshold({
        time: Number(body.timestamp),
        router: body.router,
        key: `M0${body.address}`,
        isRaised: body.event === "threshold-crossed-increasing",
        unit: body.unit,
        depth: body.unit === "bytes" ? body.depthBytes : body.depthMessages,
        threshold: body.threshold,
      });
    });
  }

  /** Ends the session over a link that it cannot do without. */
  private linkFailed(link: Sender | Receiver): void {
    const isShutdown = (link.error as { condition?: string }).condition === "amqp:connection:forced";
    this.end(isShutdown ? undefined : `This user may not use management: ${describe(link.error)}`);
  }

  private end(refusal?: string): void {
    if (this.isClosed) return;
    this.close();
    this.observer.closed(refusal);
  }
}

function describe(error: unknown): string {
  const { description = "", condition = "unknown error" } = (error ?? {}) as Record<string, string | undefined>;
  if (description.startsWith("Failed to authenticate")) return "Wrong user name or password.";
  if (description.startsWith("No suitable mechanism"))
    return "This listener does not offer SASL PLAIN on this connection.";
  return description || condition;
}
