/**
 * A client transport within one process.
 *
 * A node listens at an address, and clients of the same transport can connect to it. Requests and answers are
 * passed on in batches, by one fiber for each direction, so that client and node do not call each other
 * synchronously. Tests can cut the connections to an address.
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
  /** Breaks every connection to `address`; messages in flight are lost. Returns the number of connections. */
  readonly cut: (address: string, options?: { readonly isSilent: boolean }) => number
  /** The number of open connections. */
  readonly connections: () => number
}

interface Connection {
  readonly address: string
  readonly disconnect: ConnectionHandler["onLost"]
  /** The node has stopped. */
  readonly end: () => void
}

export const make: Effect.Effect<MemoryClientTransport> = Effect.sync(() => {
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
            if (services.get(address) === clientService) services.delete(address)
            for (const connection of connections) if (connection.address === address) connection.end()
          })
      )
    )

  const connect = (options: ConnectOptions): Effect.Effect<ClientConnection, ConnectFailed, Scope.Scope> =>
    Effect.gen(function* () {
      const { endpoint, handler } = options
      const refuse = (detail: string, isRefusal: boolean) =>
        new ConnectFailed({ endpoint, detail, isRefusal })
      const clientService = services.get(endpoint)
      if (clientService === undefined) return yield* refuse("no node is listening there", false)
      const handshake = clientService.handshake()
      const refusal = checkHello(options, handshake)
      if (refusal !== undefined) return yield* refuse(refusal, true)
      const requests = yield* Queue.unbounded<ClientRequest>() // bounded by `maxClientRequests` of the handshake
      const answers = yield* Queue.unbounded<ClientAnswer, Cause.Done>()
      let isOpen = true
      let hasStopped = false
      /** The calls that the node has taken, and whose answers the client has not got. */
      let unanswered = 0
      const accepted = clientService.accept({
        machineName: options.machineName,
        answer: (answer) => {
          if (isOpen) Queue.offerUnsafe(answers, answer)
        }
      })
      const close = () => {
        isOpen = false
        if (connections.delete(connection)) accepted.end()
      }
      const connection: Connection = {
        address: endpoint,
        disconnect: (detail, options) => {
          close()
          handler.onLost(detail, options)
        },
        end: () => {
          hasStopped = true
          Queue.endUnsafe(answers)
          connections.delete(connection)
          accepted.end()
        }
      }
      connections.add(connection)
      yield* Effect.addFinalizer(() => Effect.sync(() => isOpen && close()))
      yield* deliverBatches(requests, (batch) => {
        if (!isOpen || hasStopped) return
        unanswered += batch.filter(isCall).length
        accepted.take(batch)
      }).pipe(Effect.forkScoped)
      yield* deliverBatches(answers, (batch) => {
        unanswered -= batch.filter(({ _tag }) => _tag === "Done" || _tag === "Failed").length
        if (isOpen) handler.onAnswers(batch)
      }).pipe(
        Effect.catch(() =>
          Effect.sync(
            () => isOpen && connection.disconnect("the node has stopped", { isEvicted: unanswered === 0 })
          )
        ),
        Effect.forkScoped
      )
      return { handshake, send: (request) => isOpen && Queue.offerUnsafe(requests, request) }
    })

  return {
    transport: RaftClientTransport.of({ validateAddress: () => undefined, connect }),
    listen,
    cut,
    connections: () => connections.size
  }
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
 * Provide it to a node, so that the clients of `layerMemory` reach that node at `listen`, which may be any
 * name.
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
