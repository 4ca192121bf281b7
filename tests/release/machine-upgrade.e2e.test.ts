/**
 * A rolling upgrade of a state machine, as docs/guides/machines/rolling-upgrade.md describes it, on three
 * real processes with files and TCP.
 *
 * Version 0 of the state machine, `SeatsV0`, can only sell seats. Version 1, `Seats`, adds the command
 * `Refund` and a field that counts the refunds. The cluster _switches_ to version 1 only when all nodes have
 * it. Until then it refuses `Refund`, and a node can still be rolled back.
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
import { addresses, type Running, start, temporaryDirectory } from "../support/Command.ts"
import * as Programs from "../support/Programs.ts"
import { Seats, SeatsV0 } from "../support/fixtures/SeatVersions.ts"
import { specificOf } from "@effect-raft/core/RaftError"

const nodeIds = ["n1", "n2", "n3"] as const
type NodeId = (typeof nodeIds)[number]

const config = {
  // The nodes compare digests of their states every 100 ms, so that a difference shows during the test.
  consistencyCheckInterval: 100,
  // The nodes discard their logs early, so that a node that has been down needs a snapshot.
  snapshotEveryEntries: 10,
  snapshotTrailingEntries: 0
}

/** With this `config`, 24 sales that are 15 ms apart span at least two snapshots and three digests. */
const salesPerRound = 24
const timeBetweenSales = "15 millis"

/** Reserves addresses and a directory for three nodes. No node runs until the test calls `deploy`. */
const makeCluster = Effect.gen(function* () {
  const program = yield* Programs.bundle(join(import.meta.dirname, "machine-upgrade/node.ts"))
  const root = yield* temporaryDirectory
  const [members, clientAddresses, httpAddresses] = yield* Effect.all([addresses, addresses, addresses])
  /** The latest process of each node. */
  const running = new Map<NodeId, Running>()
  /** All processes, including those that have ended. */
  const started: Array<Running> = []

  /** Everything that any of the processes has printed. */
  const output = () => started.map((node) => node.stdout() + node.stderr()).join("")

  /** Stops a node, if it runs, and waits until its process has ended. */
  const stop = (nodeId: NodeId) =>
    Effect.suspend(() => {
      running.get(nodeId)?.kill("SIGTERM")
      return Effect.asVoid(running.get(nodeId)?.ended ?? Effect.void)
    })

  /** Reads a counter from a node's `/metrics`. One that is not listed counts as 0. */
  const readMetric = (nodeId: NodeId, name: string) =>
    Effect.tryPromise(async () => {
      const text = await (await fetch(`http://${httpAddresses[nodeId]}/metrics`)).text()
      return Number(new RegExp(`^${name}.* (\\d+)$`, "m").exec(text)?.[1] ?? 0)
    })

  /** Polls until `condition` holds. A failure counts as "not yet", because a node may still be starting. */
  const until = <E>(what: string, condition: Effect.Effect<boolean, E>) =>
    Effect.orElseSucceed(condition, () => false).pipe(
      Effect.repeat({ until: (holds) => holds, schedule: Schedule.spaced("50 millis") }),
      Effect.timeoutOrElse({
        duration: "1 minute",
        orElse: () => Effect.die(`not reached: ${what}\n${output()}`)
      })
    )

  /** Starts or restarts a node with this version of the state machine, and waits until it is ready. */
  const deploy = Effect.fnUntraced(function* (nodeId: NodeId, version: 0 | 1) {
    yield* stop(nodeId)
    const options = {
      nodeId,
      members,
      directory: join(root, nodeId),
      clients: clientAddresses[nodeId],
      http: httpAddresses[nodeId],
      config
    }
    const node = yield* start([`${version}`, JSON.stringify(options)], "", { program })
    running.set(nodeId, node)
    started.push(node)
    yield* until(
      `${nodeId} is ready`,
      Effect.tryPromise(async () => (await fetch(`http://${httpAddresses[nodeId]}/readyz`)).ok)
    )
  })

  const urls = Object.values(httpAddresses).map((address) => `http://${address}`)
  const admin = yield* Effect.provide(Admin.make({ endpoints: urls }), FetchHttpClient.layer)
  return { admin, deploy, endpoints: Object.values(clientAddresses), readMetric, output, stop, until }
})

it.live(
  "a rolling upgrade adds a field and a command, and no sale is lost while versions are mixed or a node is rolled back",
  () =>
    Effect.gen(function* () {
      // At first, only n2 has version 1.
      const { admin, deploy, endpoints, readMetric, output, stop, until } = yield* makeCluster
      yield* Effect.forEach(nodeIds, (nodeId) => deploy(nodeId, nodeId === "n2" ? 1 : 0), { concurrency: 3 })
      const oldClient = Context.get(yield* Layer.build(NodeRaft.layerClient(SeatsV0, { endpoints })), SeatsV0)
      const newClient = Context.get(yield* Layer.build(NodeRaft.layerClient(Seats, { endpoints })), Seats)

      /** The number of sales so far, which is also the number of the next seat. */
      let sold = 0
      /** The clients of the two versions take turns. */
      const sellNextSeat = Effect.suspend(() => {
        const seat = sold
        sold++
        const client = seat % 2 === 0 ? oldClient : newClient
        return client.Sell({ seat })
      })
      const sellRound = Effect.replicateEffect(Effect.delay(sellNextSeat, timeBetweenSales), salesPerRound)

      /** Lets a node miss a round of sales, so that it needs a snapshot when it returns with `version`. */
      const catchUpBySnapshot = Effect.fnUntraced(function* (nodeId: NodeId, version: 0 | 1) {
        yield* stop(nodeId)
        yield* sellRound
        yield* deploy(nodeId, version)
        yield* until(
          `${nodeId} installs a snapshot`,
          Effect.map(readMetric(nodeId, "raft_snapshots_installed_total"), (count) => count > 0)
        )
        yield* sellRound
      })

      // A leader with version 0 sends a snapshot to a node that has been upgraded.
      yield* admin.transferLeadership({ to: "n1" })
      yield* catchUpBySnapshot("n3", 1)

      // n1 still has version 0, so the new command is refused.
      const refusal = yield* Effect.flip(newClient.Refund({ seat: 0 }))
      assert.strictEqual(specificOf(refusal.reason)._tag, "VersionNotActive")

      // n2 is rolled back. It reads the files that it wrote with version 1, and gets a snapshot from a leader
      // with version 1.
      yield* admin.transferLeadership({ to: "n3" })
      yield* catchUpBySnapshot("n2", 0)

      // All nodes get version 1. The switch may take a moment, and then the new command works.
      yield* deploy("n2", 1)
      yield* deploy("n1", 1)
      yield* Effect.retry(newClient.Refund({ seat: 0 }), {
        while: ({ reason }) => specificOf(reason)._tag === "VersionNotActive",
        times: 10
      })
      yield* sellRound

      // Every seat but the refunded one is sold, and no node has reported that its state has diverged.
      const state = yield* newClient.state()
      assert.deepStrictEqual([HashSet.size(state.sold), state.refunds], [sold - 1, 1])
      assert.notMatch(output(), /differs from the state/)
    })
)
