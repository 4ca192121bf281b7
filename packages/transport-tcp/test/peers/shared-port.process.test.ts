/** Several groups share one transport and its port. */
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
import { a, anyPort, b, captureLog, logged, openNode } from "../support/Peers.ts"

const countSockets = () => process.getActiveResourcesInfo().filter((kind) => kind === "TCPSocketWrap").length

it.live("groups keep their commands apart, and one that is closed leaves neither a socket nor a metric", () =>
  Effect.gen(function* () {
    const ports = yield* Effect.replicateEffect(TcpTransport.make(anyPort), 3)
    const members = Object.fromEntries(ports.map(({ address }, at) => [`n${at}`, address]))
    const open = Effect.fnUntraced(function* (groupId: string) {
      const engines = ports.map(() => new ListEngine())
      const nodes = yield* Effect.forEach(ports, ({ transport }, at) =>
        OnDiskRaft.layer({ nodeId: `n${at}`, groupId, members, config: LongTimeouts.config }).pipe(
          Layer.provide([
            Layer.succeed(RaftTransport, transport),
            Layer.succeed(OnDiskRaft.OnDiskStateMachine, engines[at]!.machine),
            Layer.fresh(RaftStorage.layerMemory)
          ]),
          Layer.build,
          Effect.map(Context.get(OnDiskRaft.OnDiskRaft))
        )
      )
      /** Writes at one node, and reads at another. */
      return (text: string) =>
        Effect.andThen(
          nodes[0]!.propose(toBytes(text)),
          nodes[2]!.read(Effect.sync(() => engines[2]!.current.texts))
        )
    })
    const groupsInMetrics = Effect.map(Metric.snapshot, (all) => [
      ...new Set(all.map(({ attributes }) => attributes?.["group"]))
    ])

    const staying = yield* open("staying")
    assert.deepStrictEqual(yield* staying("one"), ["one"])
    for (const text of ["first time", "second time"]) {
      const sockets = countSockets()
      yield* Effect.scoped(
        Effect.gen(function* () {
          assert.deepStrictEqual(yield* (yield* open("passing"))(text), [text])
          assert.include(yield* groupsInMetrics, "passing")
        })
      )
      assert.deepStrictEqual(yield* groupsInMetrics, ["staying"])
      yield* until(Effect.sync(() => countSockets() <= sockets))
    }
    assert.deepStrictEqual(yield* staying("two"), ["one", "two"])
  }).pipe(
    Effect.provideService(Metric.MetricRegistry, new Map()),
    Effect.provideService(References.MinimumLogLevel, "None")
  )
)

it.live("a group that stays missing at a port with other groups is refused with their names", () =>
  Effect.gen(function* () {
    const { layer, lines } = yield* captureLog
    yield* Effect.gen(function* () {
      const site = yield* TcpTransport.make({ ...anyPort, keepAliveInterval: 100, idleTimeout: 1000 })
      const caller = yield* TcpTransport.make({ ...anyPort }).pipe(
        Effect.provideService(ReconnectDelays, { redialMinMillis: 20, redialMaxMillis: 20 })
      )
      yield* openNode(site, a, {}, { groupId: "orders" })
      yield* openNode(caller, b, { a: site.address }, { groupId: "ordrs" })
      yield* logged(
        lines,
        /Warn: a of group ordrs at .* refuses this node: the group ordrs is not open on node a, which has orders/
      )
      const second = yield* Effect.flip(openNode(site, b, {}, { groupId: "orders" }))
      assert.include(second.message, "a port serves only one node per group")
    }).pipe(Effect.provide(layer))
  })
)
