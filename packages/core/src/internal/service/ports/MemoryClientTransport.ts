/**
 * A transport between clients and nodes in the same process. `RaftClientTransport` exports its layers as
 * `layerMemory` and `layerMemoryServer`.
 *
 * A node listens at an address, and clients of the same transport can connect to it. Requests and answers are
 * passed on in batches, by one fiber for each direction, so that client and node do not call each other
 * synchronously.
 *
 * A client can lose its connection in two ways. If a test _cuts_ it, the messages in flight are lost. If the
 * node stops, the client first gets the answers that the node has already sent.
 */
import type * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as OptionSchema from "../../util/OptionSchema.ts"
import {
  type ClientAnswer,
  type ClientConnection,
  type RaftClientService,
  type ClientRequest,
  ConnectFailed,
  type ConnectionHandler,
  type ConnectOptions,
  RaftClientListener,
  RaftClientTransport,
  checkHello,
  isCall
} from "./RaftClientTransport.ts"

/** A network of clients and nodes in one process. */
export interface MemoryClientTransport {
  /** @internal */
  readonly transport: RaftClientTransport["Service"]
  /** @internal Makes a node available to clients at `address`, until the Scope closes. */
  readonly listen: (
    address: string,
    clientService: RaftClientService["Service"]
  ) => Effect.Effect<void, never, Scope.Scope>
  /**
   * Breaks every connection to `address`, and returns how many there were. Messages in flight are lost. With
   * `isSilent`, the clients are told that the node had fallen silent, so they don't retry their queries.
   */
  readonly cut: (address: string, options?: { readonly isSilent: boolean }) => number
  /** The number of open connections. */
  readonly connections: () => number
}

interface Connection {
  readonly address: string
  /** Closes the connection at once, and tells the client that it is lost. */
  readonly disconnect: ConnectionHandler["onLost"]
  /** Closes the node's side. The client is told after it has received the answers that are still queued. */
  readonly onNodeStopped: () => void
}

export const make: Effect.Effect<MemoryClientTransport> = Effect.sync(() => {
  /** The nodes that are listening, by address. */
  const services = new Map<string, RaftClientService["Service"]>()
  const connections = new Set<Connection>()

  const cut: MemoryClientTransport["cut"] = (address, options) => {
    const broken = Array.from(connections).filter((connection) => connection.address === address)
    for (const connection of broken) connection.disconnect("it was cut", options)
    return broken.length
  }

  const listen: MemoryClientTransport["listen"] = (address, clientService) =>
    Effect.asVoid(
      Effect.acquireRelease(
        Effect.sync(() => services.set(address, clientService)),
        () =>
          Effect.sync(() => {
            // Another node may have begun to listen at this address in the meantime.
            if (services.get(address) === clientService) services.delete(address)
            for (const connection of connections)
              if (connection.address === address) connection.onNodeStopped()
          })
      )
    )

  return {
    transport: RaftClientTransport.of({
      validateAddress: () => undefined,
      connect: (options) => connect(services, connections, options)
    }),
    listen,
    cut,
    connections: () => connections.size
  }
})

/**
 * - `NodeStopped`: the node takes no more requests, but its queued answers are still delivered.
 * - `Closed`: the client's side is closed, by its Scope or by `disconnect`. Nothing more is delivered.
 */
type Phase = "Open" | "NodeStopped" | "Closed"

/**
 * Connects a client to the node that listens at `options.endpoint`, until the Scope closes. The connection is
 * listed in `connections` for as long as the node's side of it is open.
 */
const connect = (
  services: ReadonlyMap<string, RaftClientService["Service"]>,
  connections: Set<Connection>,
  options: ConnectOptions
): Effect.Effect<ClientConnection, ConnectFailed, Scope.Scope> =>
  Effect.gen(function* () {
    const { endpoint, handler } = options
    const clientService = services.get(endpoint)
    if (clientService === undefined)
      return yield* new ConnectFailed({ endpoint, detail: "no node is listening there", isRefusal: false })
    const handshake = clientService.handshake()
    const refusal = checkHello(options, handshake)
    if (refusal !== undefined) return yield* new ConnectFailed({ endpoint, detail: refusal, isRefusal: true })

    // This queue needs no bound of its own, because a client keeps to the `maxClientRequests` of the
    // handshake.
    const requests = yield* Queue.unbounded<ClientRequest>()
    const answers = yield* Queue.unbounded<ClientAnswer, Cause.Done>()
    let phase: Phase = "Open"
    /** The number of calls that the node has taken, and whose final answer the client has not received. */
    let unanswered = 0
    const accepted = clientService.accept({
      machineName: options.machineName,
      answer: (answer) => {
        if (phase !== "Closed") Queue.offerUnsafe(answers, answer)
      }
    })
    const close = () => {
      phase = "Closed"
      // If the connection is no longer listed, the node's side has been ended already.
      const wasListed = connections.delete(connection)
      if (wasListed) accepted.end()
    }
    const connection: Connection = {
      address: endpoint,
      disconnect: (detail, lossOptions) => {
        close()
        handler.onLost(detail, lossOptions)
      },
      onNodeStopped: () => {
        phase = "NodeStopped"
        Queue.endUnsafe(answers)
        connections.delete(connection)
        accepted.end()
      }
    }
    connections.add(connection)
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => {
        if (phase !== "Closed") close()
      })
    )

    const deliverRequests = (batch: ReadonlyArray<ClientRequest>): void => {
      if (phase !== "Open") return
      unanswered += batch.filter(isCall).length
      accepted.take(batch)
    }
    const deliverAnswers = (batch: ReadonlyArray<ClientAnswer>): void => {
      unanswered -= batch.filter(({ _tag }) => _tag === "Done" || _tag === "Failed").length
      if (phase !== "Closed") handler.onAnswers(batch)
    }
    // `isEvicted` promises the client that its requests without an answer have had no effect. That is true
    // only if the node has answered every call that it took.
    const reportNodeStopped = Effect.sync(() => {
      if (phase !== "Closed") connection.disconnect("the node has stopped", { isEvicted: unanswered === 0 })
    })
    yield* deliverBatches(requests, deliverRequests).pipe(Effect.forkScoped)
    // This loop fails when the node has stopped and its last answer has been delivered.
    yield* deliverBatches(answers, deliverAnswers).pipe(
      Effect.catch(() => reportNodeStopped),
      Effect.forkScoped
    )
    return { handshake, send: (request) => phase !== "Closed" && Queue.offerUnsafe(requests, request) }
  })

const deliverBatches = <A, E>(queue: Queue.Queue<A, E>, deliver: (batch: ReadonlyArray<A>) => void) =>
  Queue.takeAll(queue).pipe(
    Effect.map(deliver),
    Effect.forever,
    Effect.annotateLogs({ fiber: "memory client connection" })
  )

/**
 * The network of `layerMemory`, on which `layerMemoryServer` listens. A test can use it to cut connections.
 *
 * @since 0.1.0
 * @category services
 */
export class MemoryClients extends Context.Service<MemoryClients, MemoryClientTransport>()(
  "@effect-raft/core/MemoryClientTransport"
) {}

/**
 * A network for the clients and nodes of one process. Provide it once, to `layerClient` and to each
 * `layerMemoryServer`.
 *
 * @since 0.1.0
 * @category layers
 */
export const layer: Layer.Layer<MemoryClients | RaftClientTransport> = Layer.effectContext(
  Effect.map(make, (network) =>
    Context.make(MemoryClients, network).pipe(Context.add(RaftClientTransport, network.transport))
  )
)

/**
 * Makes a node reachable for the clients of `layerMemory`. Provide this layer to the node. `listen` is the
 * node's address, and may be any name.
 *
 * @since 0.1.0
 * @category layers
 */
export const layerServer = (options: { readonly listen: string }): Layer.Layer<never, never, MemoryClients> =>
  Layer.effect(
    RaftClientListener,
    MemoryClients.useSync(({ listen }) => ({
      address: OptionSchema.decodeOrThrow(Schema.Struct({ listen: Schema.String }), options).listen,
      serve: (clientService) => listen(options.listen, clientService)
    }))
  )
