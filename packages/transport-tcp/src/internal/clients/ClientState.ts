/**
 * What a node knows about the clients that are connected to it, and how it makes one leave.
 * `ClientConnections.ts` creates this state and serves the clients. Each client has an _outbox_, in which its
 * answers wait until they are written to the socket.
 *
 * A client whose connection is simply closed cannot tell whether its latest command was applied. So when the
 * node wants a healthy client to leave, it _evicts_ the client: it sends the frame `Evicted`, which promises
 * that all requests without an answer have had no effect. This happens when the node stops, when a new
 * connection needs the place of an idle one, and when the client must log in again.
 */
import type { RaftClientService, ServerHandshake, TimeSlices } from "@effect-raft/core/unstable"
import type * as Effect from "effect/Effect"
import type * as Connection from "../net/Connection.ts"
import type { Slot } from "../net/ConnectionLimit.ts"
import type { Accepted } from "../net/Listener.ts"
import type { MemoryBudget, Share } from "../net/MemoryBudget.ts"
import type * as Outbox from "../net/Outbox.ts"
import * as ClientFrame from "./ClientFrame.ts"
import type * as ClientHandshake from "./ClientHandshake.ts"

/** The node, as the listener sees it. */
export type Service = RaftClientService["Service"]

/** `ClientServerOptions.ts` describes the limits and timeouts. */
export interface ClientConnectionsOptions {
  readonly maxAnswerBytes: number
  readonly handshakeTimeoutMillis: number
  readonly idleTimeoutMillis: number
  readonly maxUnsentBytes: number
  readonly maxTotalUnsentBytes: number
  /** The budget for frames that have only partly arrived. Unsent answers don't count towards it. */
  readonly memory: MemoryBudget
  /** Logs a warning, but the same text at most once a minute, however many clients cause it. */
  readonly warn: (message: string) => Effect.Effect<void>
}

/** The state that all connections of one listener share. */
export interface ClientConnections {
  readonly options: ClientConnectionsOptions
  /**
   * The node that is being served. It is `undefined` until `ClientConnections.serve` runs, and after its
   * scope closes.
   */
  service: Service | undefined
  /** The clients that have completed the handshake and are still connected. */
  readonly clients: Set<Client>
  /** The bytes in the outboxes of all clients. The outboxes keep this sum up to date. */
  readonly total: Outbox.Total
  /**
   * The time slices in which the reader fibers pass requests to the node. One poll of the event loop reads
   * from all sockets, so without a shared limit, a few busy clients could delay the leader's heartbeats for
   * long enough to cause an election.
   */
  readonly requestSlices: TimeSlices
  /** Handshakes have their own slices, so that they do not time out behind the requests of other clients. */
  readonly handshakeSlices: TimeSlices
  /** Checks a client's password or token. `TcpClientServer` sets it if the application provides one. */
  authenticate?: ClientHandshake.Authenticate
}

/** A client that has completed its handshake. */
export interface Client {
  readonly connection: Connection.Connection
  readonly socket: Accepted["socket"]
  /** The node that has welcomed this client. It may have stopped since. */
  readonly service: Service
  /** What the node said in its welcome, including the limits that the client must respect. */
  readonly handshake: ServerHandshake
  /** The connection's place among the listener's `maxConnections`. */
  readonly slot: Slot
  /** The connection's share of `options.memory`. */
  readonly share: Share
  /** How many bytes of an incomplete frame are currently counted in `share`. */
  unfinishedBytes: number
  readonly outbox: Outbox.Outbox<ClientFrame.Outgoing>
  /** The socket's `bytesRead` when the outbox last became empty. See `ClientWatchdog.confirmUploads`. */
  bytesReadAtDrain: number
  /** For how long the watchdog has seen no sign of life from the client. See `ClientWatchdog.ts`. */
  silentMillis: number
  /** The number of requests that have arrived and still need an answer. Streams don't count. */
  unansweredRequests: number
  readonly openStreamIds: Set<number>
  /**
   * Set when a reply is dropped for lack of memory, and cleared when the outbox is empty. Meanwhile all
   * replies are dropped, which saves the node from encoding each one only to find that it doesn't fit.
   */
  isDroppingReplies: boolean
  /**
   * Set when a request is denied although a new login might help, so that the client is evicted once it is
   * idle. A client logs in only during the handshake, and the result can become outdated in two ways:
   *
   * - Its credentials were ignored, and authentication has been enabled since.
   * - Its credentials were rejected, but may be valid by now. For example, the user may have been created, or
   *   the same password may have been set again.
   */
  isLoginStale: boolean
  /** Set when `Evicted` is queued. All later frames from the client are ignored, as that frame promises. */
  isEvicted: boolean
  /** How often the watchdog has checked the client since it was evicted. */
  checksSinceEviction: number
}

export const makeClient = (
  { connection, handshake, service }: ClientHandshake.Welcomed,
  { share, slot, socket }: Accepted,
  outbox: Client["outbox"]
): Client => ({
  connection,
  socket,
  service,
  handshake,
  slot,
  share,
  unfinishedBytes: 0,
  outbox,
  bytesReadAtDrain: socket.bytesRead,
  silentMillis: 0,
  unansweredRequests: 0,
  openStreamIds: new Set(),
  isDroppingReplies: false,
  isLoginStale: false,
  isEvicted: false,
  checksSinceEviction: 0
})

/** Whether the node still owes the client an answer, or has something for it that is not written yet. */
export const isBusy = ({ outbox, unansweredRequests }: Client): boolean =>
  unansweredRequests > 0 || outbox.length > 0

/** Whether the client has nothing under way: no request, no stream, and no partly sent frame. */
export const isIdle = (client: Client): boolean =>
  !isBusy(client) && client.openStreamIds.size === 0 && client.unfinishedBytes === 0

/**
 * Tells the client to leave, and that a request which may be on its way here will have no effect. The client
 * must not be busy.
 *
 * The connection stays open until the client closes it, or else the watchdog does. If it were closed now, the
 * operating system would answer such a request with a reset, and the client might never read `Evicted`.
 */
export const evict = (client: Client): void => {
  client.isEvicted = true
  client.checksSinceEviction = 0
  client.outbox.offer(ClientFrame.evicted)
}
