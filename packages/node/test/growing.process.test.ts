/**
 * Tests when a cluster with one voter may grow. If that voter's option `members` names only itself, it would
 * create a second cluster after the loss of its directory, so it must refuse new learners and voters. The
 * nodes have real files and sockets.
 */
import * as Archive from "@effect-raft/archive/Archive"
import type { MembershipChange } from "@effect-raft/core/Membership"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as FileAdmin from "@effect-raft/storage-file/FileAdmin"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { addresses, temporaryDirectory, until } from "../../../tests/support/Command.ts"
import * as InProcess from "../../../tests/support/InProcess.ts"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as NodeRaft from "../src/NodeRaft.ts"
import { Total } from "./support/Total.ts"

type Id = "n1" | "n2" | "n3"

/** Reserves directories and ports for three nodes, and lets n1 create a cluster of one. */
const makeCluster = Effect.gen(function* () {
  const root = yield* temporaryDirectory
  const addressOf = yield* addresses
  const testScope = yield* Effect.scope
  const scopes = new Map<Id, Scope.Closeable>()
  const stop = (id: Id) =>
    Effect.suspend(() => (scopes.has(id) ? Scope.close(scopes.get(id)!, Exit.void) : Effect.void))

  /** Starts or restarts a node. */
  const start = Effect.fnUntraced(function* (nodeId: Id, settings: Partial<NodeRaft.Options<never>>) {
    yield* stop(nodeId)
    const scope = yield* Scope.fork(testScope)
    scopes.set(nodeId, scope)
    const options = { nodeId, directory: join(root, nodeId), config: LongTimeouts.soleConfig, ...settings }
    const services = yield* Layer.buildWithScope(NodeRaft.layer(Total, options), scope)
    return { node: Context.get(services, RaftNode), total: Context.get(services, Total) }
  })

  /** Restarts n1, and waits until it has committed an entry, before which a leader changes no members. */
  const startN1 = Effect.fnUntraced(function* (settings: Partial<NodeRaft.Options<never>>) {
    const { node, total } = yield* start("n1", settings)
    yield* total.Add({ by: 0 })
    return node
  })

  const alone = { members: { n1: addressOf.n1 } }
  const joining = (id: Id) => ({ join: true, address: addressOf[id] })
  const addition = (nodeId: Id) => ({ _tag: "AddLearner", nodeId, address: addressOf[nodeId] }) as const
  yield* (yield* start("n1", alone)).total.Add({ by: 1 })
  return { addition, addressOf, alone, joining, root, start, startN1, stop }
})

type Node = RaftNode["Service"]

const assertRefused = Effect.fnUntraced(function* (node: Node, change: MembershipChange) {
  const { message, reason } = yield* Effect.flip(node.changeMembership(change))
  assert.deepNestedInclude(reason, { _tag: "MembershipRejected", "rejection._tag": "Vetoed" })
  assert.include(message, "with join: true and address in place of members")
})

const assertAccepted = Effect.fnUntraced(function* (node: Node, change: MembershipChange & { nodeId: Id }) {
  const { learners } = yield* node.changeMembership(change)
  assert.include(
    learners.map(({ id }) => id),
    change.nodeId
  )
})

const awaitVoters = (node: Node, count: number) =>
  until(Effect.map(node.status, ({ membership }) => membership.voters.length === count))

it.live(
  "a node that lists only itself grows only after a restart with join, and then survives a lost directory",
  () =>
    Effect.gen(function* () {
      const { addition, alone, joining, root, start, startN1, stop } = yield* makeCluster
      yield* assertRefused(yield* startN1(alone), addition("n2"))

      const n1 = yield* startN1(joining("n1"))
      for (const [index, id] of (["n2", "n3"] as const).entries()) {
        const { total } = yield* start(id, joining(id))
        yield* n1.changeMembership({ ...addition(id), autoPromote: true })
        yield* awaitVoters(n1, index + 2)
        // The next change must wait until this promotion is committed, which a later command proves.
        yield* total.Add({ by: 0 })
      }
      const { clusterId } = yield* n1.status

      yield* stop("n1")
      rmSync(join(root, "n1"), { recursive: true })
      const emptied = yield* start("n1", joining("n1"))
      yield* until(Effect.map(emptied.node.status, (status) => status.clusterId !== null))
      assert.strictEqual((yield* emptied.node.status).clusterId, clusterId)
    })
)

it.live("an only voter that lists only itself neither adds nor promotes a learner, but removes one", () =>
  Effect.gen(function* () {
    const { addition, alone, joining, startN1 } = yield* makeCluster
    yield* assertAccepted(yield* startN1(joining("n1")), addition("n2"))

    const n1 = yield* startN1(alone)
    yield* assertRefused(n1, addition("n3"))
    yield* assertRefused(n1, { _tag: "Promote", nodeId: "n2" })
    yield* assertRefused(n1, { _tag: "ReplaceVoters", voters: ["n1", "n2"] })
    assert.isEmpty((yield* n1.changeMembership({ _tag: "Remove", nodeId: "n2" })).learners)
    // The cluster has shrunk back to one node.
    yield* assertRefused(n1, addition("n2"))
  })
)

it.live(
  "a recovered node grows its cluster if it lists several members, but not if it lists only itself",
  () =>
    Effect.gen(function* () {
      const { addition, addressOf, alone, root, startN1, stop } = yield* makeCluster
      yield* stop("n1")
      yield* FileAdmin.recover({ directory: join(root, "n1") })
      yield* assertRefused(yield* startN1(alone), addition("n2"))
      yield* assertAccepted(yield* startN1({ members: addressOf }), addition("n2"))
    })
)

it.live("a node that lists only itself grows its cluster if it has the autopilot", () =>
  Effect.gen(function* () {
    const { addition, alone, startN1 } = yield* makeCluster
    yield* assertAccepted(yield* startN1({ ...alone, autopilot: true }), addition("n2"))
  })
)

it.live("a node that lists only itself grows its cluster if it has an archive", () =>
  Effect.gen(function* () {
    const { addition, alone, root, startN1 } = yield* makeCluster
    const archive = Archive.make({ url: `file:${join(root, "archive")}` })
    yield* assertAccepted(yield* startN1({ ...alone, archive }), addition("n2"))
  })
)

// A restored node skips the archive's check at its start. The archive still protects it if it starts empty.
it.live("a restored node that lists only itself grows its cluster with an archive, but not without one", () =>
  Effect.gen(function* () {
    const { addition, addressOf, alone, root, startN1, stop } = yield* makeCluster
    const file = join(root, "backup")
    const { bytes } = yield* (yield* startN1(alone)).backup
    writeFileSync(file, Buffer.concat(yield* Stream.runCollect(bytes)))
    yield* stop("n1")
    const directory = join(root, "restored")
    yield* InProcess.run([
      "restore",
      file,
      "--directory",
      directory,
      "--node-id",
      "n1",
      "--member",
      `n1=${addressOf.n1}`
    ])

    yield* assertRefused(yield* startN1({ ...alone, directory }), addition("n2"))
    const archive = Archive.make({ url: `file:${join(root, "archive")}` })
    yield* assertAccepted(yield* startN1({ ...alone, directory, archive }), addition("n2"))
  })
)
