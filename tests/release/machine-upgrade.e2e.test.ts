/**
 * A rolling upgrade of a state machine on three processes, as docs/guides/machines/rolling-upgrade.md
 * describes it.
 */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HashSet from "effect/HashSet"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import { join } from "node:path"
import * as Admin from "@effect-raft/node/Admin"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { addresses, compileCache, type Running, start, temporaryDirectory } from "../support/Command.ts"
import { Seats, SeatsV0 } from "../support/fixtures/SeatVersions.ts"
import { specificOf } from "@effect-raft/core/RaftError"

const nodeIds = ["n1", "n2", "n3"] as const
type Id = (typeof nodeIds)[number]

const config = {
  consistencyCheckInterval: 100,
  snapshotEveryEntries: 10,
  snapshotTrailingEntries: 0
}

const makeCluster = Effect.gen(function* () {
  const root = yield* temporaryDirectory
  const [members, clients, http] = yield* Effect.all([addresses, addresses, addresses])
  const running = new Map<Id, Running>()
  const started: Array<Running> = []
  const output = () => started.map((node) => node.stdout() + node.stderr()).join("")
  const stop = (nodeId: Id) =>
    Effect.suspend(() => {
      running.get(nodeId)?.kill("SIGTERM")
      return Effect.asVoid(running.get(nodeId)?.ended ?? Effect.void)
    })

  const metric = (nodeId: Id, name: string) =>
    Effect.tryPromise(async () => {
      const text = await (await fetch(`http://${http[nodeId]}/metrics`)).text()
      return Number(new RegExp(`^${name}.* (\\d+)$`, "m").exec(text)?.[1] ?? 0)
    })
  const until = <E>(what: string, holds: Effect.Effect<boolean, E>) =>
    Effect.orElseSucceed(holds, () => false).pipe(
      Effect.repeat({ until: (isSo) => isSo, schedule: Schedule.spaced("50 millis") }),
      Effect.timeoutOrElse({
        duration: "1 minute",
        orElse: () => Effect.die(`not reached: ${what}\n${output()}`)
      })
    )
  const deploy = Effect.fnUntraced(function* (nodeId: Id, version: 0 | 1) {
    yield* stop(nodeId)
    const options = {
      nodeId,
      members,
      directory: join(root, nodeId),
      clients: clients[nodeId],
      http: http[nodeId],
      config
    }
    const node = yield* start([`${version}`, JSON.stringify(options)], "", {
      program: join(import.meta.dirname, "machine-upgrade/node.ts"),
      env: { NODE_COMPILE_CACHE: compileCache }
    })
    running.set(nodeId, node)
    started.push(node)
    yield* until(
      `${nodeId} is ready`,
      Effect.tryPromise(async () => (await fetch(`http://${http[nodeId]}/readyz`)).ok)
    )
  })
  const urls = Object.values(http).map((address) => `http://${address}`)
  const admin = yield* Effect.provide(Admin.make({ endpoints: urls }), FetchHttpClient.layer)
  return { admin, deploy, endpoints: Object.values(clients), metric, output, stop, until }
})

it.live(
  "a field and a command are added node by node, with mixed versions and a rollback before the switch",
  () =>
    Effect.gen(function* () {
      const { admin, deploy, endpoints, metric, output, stop, until } = yield* makeCluster
      yield* Effect.forEach(nodeIds, (nodeId) => deploy(nodeId, nodeId === "n2" ? 1 : 0), { concurrency: 3 })
      const old = Context.get(yield* Layer.build(NodeRaft.layerClient(SeatsV0, { endpoints })), SeatsV0)
      const current = Context.get(yield* Layer.build(NodeRaft.layerClient(Seats, { endpoints })), Seats)
      let sold = 0
      /** Through clients of both versions, across at least three digests and two snapshots. */
      const sell = Effect.replicateEffect(
        Effect.delay(
          Effect.suspend(() => (sold % 2 === 0 ? old : current).Sell({ seat: sold++ })),
          "15 millis"
        ),
        24
      )
      const catchUpBySnapshot = Effect.fnUntraced(function* (nodeId: Id, version: 0 | 1) {
        yield* stop(nodeId)
        yield* sell
        yield* deploy(nodeId, version)
        yield* until(
          `${nodeId} installs a snapshot`,
          Effect.map(metric(nodeId, "raft_snapshots_installed_total"), (count) => count > 0)
        )
        yield* sell
      })

      // An old leader sends a snapshot to a node that was upgraded.
      yield* admin.transferLeadership({ to: "n1" })
      yield* catchUpBySnapshot("n3", 1)
      assert.strictEqual(
        specificOf((yield* Effect.flip(current.Refund({ seat: 0 }))).reason)._tag,
        "VersionNotActive"
      )

      // A node that is rolled back reads what the new binary has written, and gets a snapshot from a new
      // leader.
      yield* admin.transferLeadership({ to: "n3" })
      yield* catchUpBySnapshot("n2", 0)

      yield* deploy("n2", 1)
      yield* deploy("n1", 1)
      yield* Effect.retry(current.Refund({ seat: 0 }), {
        while: ({ reason }) => specificOf(reason)._tag === "VersionNotActive",
        times: 10
      })
      yield* sell
      const state = yield* current.state()
      assert.deepStrictEqual([HashSet.size(state.sold), state.refunds], [sold - 1, 1])
      assert.notMatch(output(), /differs from the state/)
    })
)
