/**
 * Tests `Handshakes`, which decides to which peers a node talks. At the beginning of each connection, both
 * nodes send an _introduction_. It names the sender's store, its cluster and its _run_, which is a number
 * that changes with each start of the process.
 *
 * Most tests build the `Handshakes` of n1 alone, and call it as a transport would. `onIntroduced(peer,
 * introduction, isAlsoConnected)` returns a refusal, or `undefined` if it accepts the peer. `isAlsoConnected`
 * says that another connection to that peer is open, as when both nodes dial at once.
 */
import { assert, describe, it } from "@effect/vitest"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import * as PeerCheck from "../../../src/internal/raft/consensus/PeerCheck.ts"
import * as MemoryStorage from "../../../src/internal/raft/memory/MemoryStorage.ts"
import * as MemoryTransport from "../../../src/internal/raft/memory/MemoryTransport.ts"
import * as ClusterIdentity from "../../../src/internal/raft/model/ClusterIdentity.ts"
import * as Handshakes from "../../../src/internal/raft/peers/Handshakes.ts"
import { home } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as Build from "../../support/consensus/Build.ts"
import { follower } from "../../support/consensus/Harness.ts"

const n1 = Build.id("n1")
const n2 = Build.id("n2")
const nonMember = Build.id("stranger")
const membership = Build.membership({ voters: 2 })
/** The cluster that n1 and n2 have created. */
const cluster = { id: ClusterIdentity.ClusterId.make("c".repeat(32)), isCreated: true, membership }

/**
 * n2's introduction from before the cluster was created. The tests override the fields that matter to them.
 */
const introduction: ClusterIdentity.Introduction = {
  storeId: Build.storeIdOf(n2),
  runId: 2,
  location: "",
  machines: [{ name: "test", signatureHashes: [] }],
  cluster: null,
  bootstrapMembers: [n1, n2],
  restoredFrom: null,
  isPeerMember: true,
  isLeader: false,
  address: null
}

/** Makes the `Handshakes` of n1. It is a follower in `cluster`, or has no cluster yet if `isEmpty` is set. */
const makeHandshakes = Effect.fnUntraced(function* ({
  isEmpty = false,
  onRestart = () => {}
}: { isEmpty?: boolean; onRestart?: (peer: string) => void } = {}) {
  const { state } = follower({ term: 1, membership })
  return Handshakes.make({
    self: n1,
    identity: { ...(yield* ClusterIdentity.newStore), cluster: isEmpty ? null : cluster },
    runId: 1,
    location: "",
    machines: [{ name: "test", signatureHashes: [] }],
    membership,
    address: null,
    state: () => state,
    store: yield* MemoryStorage.make().open(home),
    peerAddress: () => undefined,
    onAddress: () => undefined,
    onStore: () => undefined,
    onRestart,
    guard: undefined,
    onCreated: () => undefined
  })
})

/** n2's encoded introduction, with some fields changed. */
const introductionWith = (changed: Partial<ClusterIdentity.Introduction>) =>
  ClusterIdentity.encodeIntroduction({ ...introduction, ...changed })

/**
 * An endpoint without peers, which `Handshakes.run` needs. `home` is an arbitrary cluster name and node id.
 */
const openIdleEndpoint = Effect.flatMap(MemoryTransport.make, (transport) =>
  transport.open({
    ...home,
    peers: new Map(),
    handler: { onMessage: () => undefined, onPeerLost: () => undefined }
  })
)

// The values of `isAlsoConnected`.
const onlyConnection = false
const secondConnection = true

describe("an outdated introduction", () => {
  it.effect(
    "a peer stays accepted if a second connection brings its introduction from before the cluster existed",
    () =>
      Effect.gen(function* () {
        const handshakes = yield* makeHandshakes()
        assert.isUndefined(handshakes.onIntroduced(n2, introductionWith({ cluster }), onlyConnection))
        assert.isUndefined(handshakes.onIntroduced(n2, introductionWith({ cluster: null }), secondConnection))
        assert.isTrue(handshakes.acceptsMessagesFrom(n2))

        // From a new run, the same introduction is not just late. It means that the peer has lost its data.
        const refusal = handshakes.onIntroduced(
          n2,
          introductionWith({ cluster: null, runId: 3 }),
          onlyConnection
        )
        assert.include(refusal?.detail, "can only join through the leader")
      }).pipe(Effect.scoped)
  )

  it.effect(
    "a joining node accepts the leader's messages, although it has refused its late introduction from before the election",
    () =>
      Effect.gen(function* () {
        // An empty node may only join through the leader, so it refuses the second of these.
        const handshakes = yield* makeHandshakes({ isEmpty: true })
        const asLeader = introductionWith({ cluster, isLeader: true })
        const beforeElection = introductionWith({ cluster, isLeader: false })
        assert.isUndefined(handshakes.onIntroduced(n2, asLeader, onlyConnection))
        assert.isDefined(handshakes.onIntroduced(n2, beforeElection, secondConnection))

        // The node joins the cluster by saving it.
        yield* handshakes.updateIdentity((identity) => ({ ...identity, cluster }))
        assert.isTrue(handshakes.acceptsMessagesFrom(n2))
      }).pipe(Effect.scoped)
  )
})

describe("another run of the same node", () => {
  it.effect(
    "a node stops when a member says that another process has its id, but not when a non-member does",
    () =>
      Effect.gen(function* () {
        const handshakes = yield* makeHandshakes()
        const endpoint = yield* openIdleEndpoint
        // `run` fails when the node has to stop.
        const running = yield* Effect.forkChild(Effect.flip(handshakes.run(endpoint)), {
          startImmediately: true
        })
        // This is the refusal of a peer that is already connected to another run of n1.
        const { detail, isSecondProcess } = PeerCheck.refuseSecondProcess(
          { nodeId: n1, introduction },
          { nodeId: n1, introduction: { ...introduction, runId: 1 } }
        )

        handshakes.onRefused(nonMember, detail, isSecondProcess)
        // Without the flag, even a member must not stop the node. The transport reports the same text to the
        // node that refuses a second process.
        handshakes.onRefused(n2, detail)
        // Give `run` ample opportunity to fail.
        yield* Effect.repeat(Effect.yieldNow, { times: 16 })
        assert.isUndefined(running.pollUnsafe())

        handshakes.onRefused(n2, detail, isSecondProcess)
        assert.strictEqual((yield* Fiber.join(running))._tag, "DuplicateNode")
      }).pipe(Effect.scoped)
  )

  it.effect(
    "a member's new run is reported as a restart, but its new connection or a refused second process is not",
    () =>
      Effect.gen(function* () {
        const restarts: Array<string> = []
        const handshakes = yield* makeHandshakes({ onRestart: (peer) => restarts.push(peer) })
        const introduceRun = ({ runId, isAlsoConnected }: { runId: number; isAlsoConnected: boolean }) =>
          handshakes.onIntroduced(n2, introductionWith({ cluster, runId }), isAlsoConnected)

        // Run 2 connects, and connects again. Run 3 is refused, because run 2 is still connected.
        introduceRun({ runId: 2, isAlsoConnected: false })
        introduceRun({ runId: 2, isAlsoConnected: false })
        introduceRun({ runId: 3, isAlsoConnected: true })
        assert.isEmpty(restarts)

        introduceRun({ runId: 4, isAlsoConnected: false })
        assert.deepStrictEqual(restarts, [n2])
      }).pipe(Effect.scoped)
  )
})

describe("reports of refused peers and dropped messages", () => {
  it.effect("a node that refuses 1,000 different non-members remembers only 100 of them", () =>
    Effect.gen(function* () {
      const handshakes = yield* makeHandshakes()
      for (let count = 0; count < 1000; count++)
        handshakes.onIntroduced(
          Build.id(`stranger-${count}`),
          ClusterIdentity.encodeIntroduction(introduction)
        )
      assert.lengthOf(handshakes.refusals(), 100)
    }).pipe(Effect.scoped)
  )

  it.effect(
    "a node that keeps dropping a connected peer's messages warns after 5 s, and then once a minute",
    () => {
      const logs = LogCapture.make()
      const countWarnings = () =>
        logs.lines.filter((line) => line.includes("connected to n1 but keeps dropping its messages")).length
      return Effect.gen(function* () {
        // This test runs real nodes. n2 is added while its disk hangs, so it cannot save the cluster's id,
        // and must drop the leader's messages.
        const nodes = yield* TestCluster.make(Journal, { size: 1, spares: 1, seed: "1" })
        yield* nodes.at().Append({ text: "first" })
        yield* nodes.disk.hang(nodes.ownerOf(n2))
        yield* nodes.drive(
          nodes.node(n1).changeMembership({ _tag: "AddLearner", nodeId: n2, address: "memory:n2" })
        )

        // The warnings are due after 5 s and 65 s.
        const warningsAfter = Effect.fnUntraced(function* (time: Duration.Input) {
          yield* nodes.advance(time)
          return countWarnings()
        })
        const counts = {
          at4Seconds: yield* warningsAfter("4 seconds"),
          at6Seconds: yield* warningsAfter("2 seconds"),
          at61Seconds: yield* warningsAfter("55 seconds"),
          at66Seconds: yield* warningsAfter("5 seconds")
        }
        // Repair the disk before the assertion, so that n2 can stop even if that fails.
        yield* nodes.disk.repair(nodes.ownerOf(n2))
        assert.deepStrictEqual(counts, { at4Seconds: 0, at6Seconds: 1, at61Seconds: 1, at66Seconds: 2 })
      }).pipe(Effect.provide(logs.layer))
    }
  )
})
