/**
 * Start here if you have read the Raft paper. This test replicates the smallest state machine, a register of bytes, with
 * nothing but the folder `raft`. Disks and network are in memory, and the time is that of `TestClock`.
 */
import { assert, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import type { Application } from "../../src/internal/raft/Application.ts"
import * as MemoryStorage from "../../src/internal/raft/memory/MemoryStorage.ts"
import * as MemoryTransport from "../../src/internal/raft/memory/MemoryTransport.ts"
import * as Membership from "../../src/internal/raft/model/Membership.ts"
import { ClusterName, defaultGroup, NodeId } from "../../src/internal/raft/model/NodeId.ts"
import { ResolvedConfig } from "../../src/internal/raft/model/ResolvedConfig.ts"
import * as Raft from "../../src/internal/raft/Raft.ts"
import * as Recovery from "../../src/internal/raft/node/Recovery.ts"
import * as Supervisor from "../../src/internal/raft/node/Supervisor.ts"

/** A command is the new value, and its reply is the previous one. */
const makeRegister = ({ calls }: Raft.Raft) => {
  let value: Uint8Array = new Uint8Array()
  const write = (payload: Uint8Array) =>
    Effect.map(calls.propose({ kind: "Command", payload }), (applied) => ({
      ...applied,
      reply: applied.reply as Uint8Array
    }))
  // A linearizable read waits until this node has applied what the leader has committed (paper, section 8).
  const read = Effect.map(calls.confirmRead({ mayUseLease: false }), () => value)

  const application: Application<Uint8Array> = {
    apply: ({ kind, payload }) => {
      const previous = value
      if (kind === "Command") value = payload.slice()
      return previous
    },
    snapshot: (meta) => ({ meta, chunks: [value] }),
    restore: () => {
      const chunks: Array<Uint8Array> = []
      return { add: (chunk) => chunks.push(chunk), finish: () => (value = Bytes.concat(chunks)) }
    },
    proposeForwarded: ({ payload }) => write(payload)
  }
  return { application, read, write }
}

const group = {
  clusterName: ClusterName.make("paper"),
  groupId: defaultGroup,
  membership: Membership.ofVoters({ a: "a", b: "b", c: "c" }),
  // Peers compare this when they connect.
  machines: [{ name: "register", signatureHashes: [] }],
  config: new ResolvedConfig({
    snapshotEveryEntries: 5,
    snapshotTrailingEntries: 0,
    snapshotTrailingBytes: 0
  })
}

/** Starts a server on whatever its disk has. Closing its Scope stops it. */
const startServer = Effect.fnUntraced(function* (id: string) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const options = { ...group, nodeId: NodeId.make(id), address: id }
  const store = yield* Scope.provide(Recovery.openStore(options), scope)
  const supervisor = yield* Scope.provide(Supervisor.make(options.nodeId), scope)
  const raft = yield* Raft.make({ ...options, store }, supervisor)
  const { application, read, write } = makeRegister(raft)
  yield* Raft.start(raft, application)
  return { id, read, write, state: raft.node.state, stop: Scope.close(scope, Exit.void) }
})

type Server = Effect.Success<ReturnType<typeof startServer>>

const electLeader = Effect.fnUntraced(function* (servers: ReadonlyArray<Server>) {
  yield* TestClock.adjust("10 seconds")
  const leaders = servers.filter(({ state }) => state().role._tag === "Leader")
  assert.lengthOf(leaders, 1)
  return leaders[0]!
})

it.effect("a register keeps its value through a failover, a snapshot and a restart", () =>
  Effect.gen(function* () {
    // Sections 5.2 and 5.3: three servers elect a leader, which replicates a command.
    const servers = yield* Effect.forEach(["a", "b", "c"], startServer)
    const first = yield* electLeader(servers)
    yield* first.write(Uint8Array.of(1))

    // Section 5.4: the leader fails, and the next one has the committed value.
    yield* first.stop
    const others = servers.filter((server) => server !== first)
    const second = yield* electLeader(others)
    assert.deepStrictEqual((yield* second.write(Uint8Array.of(2))).reply, Uint8Array.of(1))

    // Section 7: snapshots replace the entries that the first server has missed, so it gets one when it returns.
    for (let value = 3; value <= 20; value++) yield* second.write(Uint8Array.of(value))
    assert.isAbove(second.state().log.base.index, first.state().log.lastIndex)
    const returned = yield* startServer(first.id)
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(yield* returned.read, Uint8Array.of(20))

    // Figure 2, persistent state: all servers restart, and recover the value from their disks.
    for (const server of [returned, ...others]) yield* server.stop
    const restarted = yield* Effect.forEach(["a", "b", "c"], startServer)
    yield* electLeader(restarted)
    for (const server of restarted) assert.deepStrictEqual(yield* server.read, Uint8Array.of(20))
  }).pipe(Effect.provide([MemoryStorage.layer, MemoryTransport.layer]))
)
