/** A leader logs why it steps down. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import type { NodeId } from "../../../src/Identity.ts"
import type { JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"

type Case = readonly [
  reason: string,
  cause: (cluster: JournalCluster, leader: NodeId) => Effect.Effect<unknown, unknown>,
  config?: { readonly checkQuorum: boolean }
]

it.effect.each<Case>([
  ["no majority has answered", ({ network }, leader) => Effect.sync(() => network.isolate(leader))],
  [
    "its disk has not completed a write",
    (cluster, leader) =>
      Effect.andThen(cluster.disk.hang(cluster.ownerOf(leader)), cluster.at(leader).Append({ text: "x" }))
  ],
  [
    "it has transferred its leadership",
    (cluster, leader) => cluster.drive(cluster.node(leader).transferLeadership())
  ],
  [
    "it is no longer a voter",
    (cluster, nodeId) => cluster.drive(cluster.node(nodeId).changeMembership({ _tag: "Remove", nodeId }))
  ],
  [
    "there was another election",
    Effect.fnUntraced(function* (cluster: JournalCluster, leader: NodeId) {
      cluster.network.isolate(leader)
      yield* cluster.advance("5 seconds")
      cluster.network.heal()
    }),
    { checkQuorum: false }
  ]
])("a leader logs once that $0", ([reason, cause, config = {}]) => {
  const lines: Array<string> = []
  return Effect.gen(function* () {
    const cluster = yield* TestCluster.make(Journal, { size: 3, seed: "1", config })
    const leader = yield* cluster.awaitLeader()
    yield* cluster.at(leader).Append({ text: "first" })
    yield* cause(cluster, leader)
    yield* cluster.advance("5 seconds")
    yield* cluster.disk.repair(cluster.ownerOf(leader))
    const logged = lines.filter((line) => line.includes("stepping down"))
    assert.lengthOf(logged, 1)
    assert.include(logged[0], reason)
  }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])))
})
