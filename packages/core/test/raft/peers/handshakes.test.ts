/** What a node makes of its peers' introductions and refusals (`raft/peers/Handshakes`). */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as PeerCheck from "../../../src/internal/raft/consensus/PeerCheck.ts"
import * as MemoryStorage from "../../../src/internal/raft/memory/MemoryStorage.ts"
import * as MemoryTransport from "../../../src/internal/raft/memory/MemoryTransport.ts"
import * as ClusterIdentity from "../../../src/internal/raft/model/ClusterIdentity.ts"
import * as Handshakes from "../../../src/internal/raft/peers/Handshakes.ts"
import { home } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as Build from "../../support/consensus/Build.ts"
import { follower } from "../../support/consensus/Harness.ts"

const [n1, n2, stranger] = [Build.id("n1"), Build.id("n2"), Build.id("stranger")]
const membership = Build.membership({ voters: 2 })
const cluster = { id: ClusterIdentity.ClusterId.make("c".repeat(32)), isCreated: true, membership }

const introduction: ClusterIdentity.Introduction = {
  storeId: Build.storeOf(n2),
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

/** The handshakes of n1, a member of a created cluster unless it is empty. */
const make = Effect.fnUntraced(function* ({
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

it.effect("a peer stays connected although its hello on a second connection is older than the cluster", () =>
  Effect.gen(function* () {
    const handshakes = yield* make()
    const introduce = (changed: Partial<ClusterIdentity.Introduction>, isAlsoConnected: boolean) =>
      handshakes.onIntroduced(
        n2,
        ClusterIdentity.encodeIntroduction({ ...introduction, ...changed }),
        isAlsoConnected
      )
    assert.isUndefined(introduce({ cluster }, false))
    assert.isUndefined(introduce({}, true))
    assert.isTrue(handshakes.acceptsMessagesFrom(n2))
    assert.include(introduce({ runId: 3 }, false)?.detail, "can only join through the leader")
  }).pipe(Effect.scoped)
)

it.effect(
  "a joining node accepts the leader's messages after it has refused a hello from before the election",
  () =>
    Effect.gen(function* () {
      const handshakes = yield* make({ isEmpty: true })
      const hello = (isLeader: boolean) =>
        ClusterIdentity.encodeIntroduction({ ...introduction, cluster, isLeader })
      assert.isUndefined(handshakes.onIntroduced(n2, hello(true), false))
      assert.isDefined(handshakes.onIntroduced(n2, hello(false), true))
      yield* handshakes.updateIdentity((identity) => ({ ...identity, cluster }))
      assert.isTrue(handshakes.acceptsMessagesFrom(n2))
    }).pipe(Effect.scoped)
)

it.effect("a node that keeps dropping a connected peer's messages warns after a while, once a minute", () => {
  const lines: Array<string> = []
  const warnings = () =>
    lines.filter((line) => line.includes("connected to n1 but keeps dropping its messages"))
  return Effect.gen(function* () {
    const nodes = yield* TestCluster.make(Journal, { size: 1, spares: 1, seed: "1" })
    yield* nodes.at().Append({ text: "first" })
    yield* nodes.disk.hang(nodes.ownerOf(n2))
    yield* nodes.drive(
      nodes.node(n1).changeMembership({ _tag: "AddLearner", nodeId: n2, address: "memory:n2" })
    )
    const counts = yield* Effect.forEach([4_000, 2_000, 55_000, 5_000], (millis) =>
      Effect.map(nodes.advance(millis), () => warnings().length)
    )
    yield* nodes.disk.repair(nodes.ownerOf(n2))
    assert.deepStrictEqual(counts, [0, 1, 1, 2])
  }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])))
})

it.effect("only a member can tell a node that another process has its id", () =>
  Effect.gen(function* () {
    const handshakes = yield* make()
    const endpoint = yield* (yield* MemoryTransport.make).open({
      ...home,
      peers: new Map(),
      handler: { onMessage: () => undefined, onPeerLost: () => undefined }
    })
    const running = yield* Effect.forkChild(Effect.flip(handshakes.run(endpoint)), { startImmediately: true })
    const { detail, isSecondProcess } = PeerCheck.refuseSecondProcess(
      { nodeId: n1, introduction },
      { nodeId: n1, introduction: { ...introduction, runId: 1 } }
    )
    handshakes.onRefused(stranger, detail, isSecondProcess)
    // The text alone stops nobody: the node that refuses a second process gets it too.
    handshakes.onRefused(n2, detail)
    yield* Effect.repeat(Effect.yieldNow, { times: 16 })
    assert.isUndefined(running.pollUnsafe())
    handshakes.onRefused(n2, detail, isSecondProcess)
    assert.strictEqual((yield* Fiber.join(running))._tag, "DuplicateNode")
  }).pipe(Effect.scoped)
)

it.effect("a node remembers a limited number of refused processes", () =>
  Effect.gen(function* () {
    const handshakes = yield* make()
    for (let count = 0; count < 1000; count++)
      handshakes.onIntroduced(Build.id(`stranger-${count}`), ClusterIdentity.encodeIntroduction(introduction))
    assert.lengthOf(handshakes.refusals(), 100)
  }).pipe(Effect.scoped)
)

it.effect("a new run of a member is a restart, but a new connection or a refused process is not", () =>
  Effect.gen(function* () {
    const restarts: Array<string> = []
    const handshakes = yield* make({ onRestart: (peer) => void restarts.push(peer) })
    const introduce = (runId: number, isAlsoConnected: boolean) =>
      handshakes.onIntroduced(
        n2,
        ClusterIdentity.encodeIntroduction({ ...introduction, cluster, runId }),
        isAlsoConnected
      )
    introduce(2, false)
    introduce(2, false)
    introduce(3, true)
    assert.isEmpty(restarts)
    introduce(4, false)
    assert.deepStrictEqual(restarts, [n2])
  }).pipe(Effect.scoped)
)
