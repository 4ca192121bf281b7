/**
 * Several Raft groups, each with a log of its own, can share one transport and its port. The sockets are
 * real. The first test runs complete Raft nodes, with storage in memory. The others use `openNode`, which
 * opens only a node's endpoint at the transport.
 */
import * as OnDiskRaft from "@effect-raft/core/OnDiskRaft"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import { RaftTransport } from "@effect-raft/core/RaftTransport"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as References from "effect/References"
import { until } from "../../../../tests/support/Command.ts"
import { ListEngine, toBytes } from "../../../../tests/support/fixtures/ListEngine.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { ReconnectDelays } from "../../src/internal/peers/TcpSettings.ts"
import { a, anyPort, b, captureLog, awaitLogLine, openNode } from "../support/Peers.ts"

const countSockets = () => process.getActiveResourcesInfo().filter((kind) => kind === "TCPSocketWrap").length

/** The distinct values of the attribute `group` in all metrics. */
const groupsInMetrics = Effect.map(Metric.snapshot, (metrics) => {
  const groups = metrics.map(({ attributes }) => attributes?.["group"])
  return [...new Set(groups)]
})

/**
 * Opens a group with a node at each of three transports, until the scope closes. Its state machine is a list
 * of texts, to which each command appends one.
 */
const openGroup = Effect.fnUntraced(function* (
  transports: ReadonlyArray<TcpTransport.TcpTransport>,
  groupId: string
) {
  const members = Object.fromEntries(transports.map(({ address }, index) => [`n${index}`, address]))
  const engines = transports.map(() => new ListEngine())
  const nodes = yield* Effect.forEach(transports, ({ transport }, index) =>
    OnDiskRaft.layer({ nodeId: `n${index}`, groupId, members, config: LongTimeouts.config }).pipe(
      Layer.provide([
        Layer.succeed(RaftTransport, transport),
        Layer.succeed(OnDiskRaft.OnDiskStateMachine, engines[index]!.machine),
        Layer.fresh(RaftStorage.layerMemory)
      ]),
      Layer.build,
      Effect.map(Context.get(OnDiskRaft.OnDiskRaft))
    )
  )
  /** Appends a text through one node, and returns the whole list as another node reads it. */
  const appendAndRead = (text: string) =>
    Effect.andThen(
      nodes[0]!.propose(toBytes(text)),
      nodes[2]!.read(Effect.sync(() => engines[2]!.current.texts))
    )
  return { appendAndRead }
})

it.live("groups keep their commands apart, and one that is closed leaves neither a socket nor a metric", () =>
  Effect.gen(function* () {
    const transports = yield* Effect.replicateEffect(TcpTransport.make(anyPort), 3)
    const staying = yield* openGroup(transports, "staying")
    assert.deepStrictEqual(yield* staying.appendAndRead("one"), ["one"])

    // Open and close a second group at the same ports. The second round shows that its id can be used again.
    for (const text of ["first time", "second time"]) {
      const socketsBefore = countSockets()
      yield* Effect.scoped(
        Effect.gen(function* () {
          const passing = yield* openGroup(transports, "passing")
          assert.deepStrictEqual(yield* passing.appendAndRead(text), [text])
          assert.include(yield* groupsInMetrics, "passing")
        })
      )
      assert.deepStrictEqual(yield* groupsInMetrics, ["staying"])
      yield* until(Effect.sync(() => countSockets() <= socketsBefore))
    }

    // The first group still works, and has none of the other's commands.
    assert.deepStrictEqual(yield* staying.appendAndRead("two"), ["one", "two"])
  }).pipe(
    Effect.provideService(Metric.MetricRegistry, new Map()),
    Effect.provideService(References.MinimumLogLevel, "None")
  )
)

it.live("a peer that keeps asking for a group that is not open is refused, and told which groups are", () =>
  Effect.gen(function* () {
    const { layer, lines } = yield* captureLog
    yield* Effect.gen(function* () {
      // A process opens its groups one by one, so it refuses a peer only when that peer has kept asking for
      // `idleTimeout`.
      const listener = yield* TcpTransport.make({ ...anyPort, keepAliveInterval: 100, idleTimeout: 1000 })
      const dialer = yield* TcpTransport.make(anyPort).pipe(
        Effect.provideService(ReconnectDelays, { redialMinMillis: 20, redialMaxMillis: 20 })
      )
      yield* openNode(listener, a, {}, { groupId: "orders" })
      // The group's name is misspelled at `b`.
      yield* openNode(dialer, b, { a: listener.address }, { groupId: "ordrs" })
      yield* awaitLogLine(
        lines,
        /Warn: a of group ordrs at .* refuses this node: the group ordrs is not open on node a, which has orders/
      )
    }).pipe(Effect.provide(layer))
  })
)

it.live("a second node of the same group cannot be opened at one port", () =>
  Effect.gen(function* () {
    const transport = yield* TcpTransport.make(anyPort)
    yield* openNode(transport, a, {}, { groupId: "orders" })
    const error = yield* Effect.flip(openNode(transport, b, {}, { groupId: "orders" }))
    assert.include(error.message, "a port serves only one node per group")
  })
)
