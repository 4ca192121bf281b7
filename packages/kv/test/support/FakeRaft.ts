/**
 * A node without a cluster: one copy of the machine in memory behind the `Raft` interface. The test selects its errors.
 * It goes through the machine's codecs, as a log would.
 */
import { ResolvedConfig } from "@effect-raft/core/internal/model/ResolvedConfig"
import type * as RaftNode from "@effect-raft/core/RaftNode"
import type { RaftError } from "@effect-raft/core/RaftError"
import { ClusterId } from "@effect-raft/core/internal/model/ClusterIdentity"
import * as LogIndex from "@effect-raft/core/internal/model/LogIndex"
import * as Membership from "@effect-raft/core/internal/model/Membership"
import type { MembershipChange } from "@effect-raft/core/internal/model/Membership"
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/model/NodeId"
import type { RaftStatus } from "@effect-raft/core/internal/model/RaftStatus"
import type { SnapshotMeta } from "@effect-raft/core/internal/model/Snapshot"
import type { Term } from "@effect-raft/core/internal/model/Term"
import * as LocalSessions from "@effect-raft/testing/internal/cluster/LocalSessions"
import * as StateMachineContract from "@effect-raft/testing/StateMachineContract"
import { invalidQuery } from "@effect-raft/core/internal/machine/Channel"
import type { Subscription } from "@effect-raft/core/internal/model/Machine"
import * as BackupSource from "@effect-raft/core/internal/backup/BackupSource"
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Fixture from "./Fixture.ts"
import { KvMachine } from "../../src/KvMachine.ts"
import * as References from "effect/References"

type Raft = Fixture.Raft

const limits = { timeoutMillis: 60_000, maxReplies: 256, maxReplyBytes: 64 * 1024 }

export interface FakeRaft {
  /** The error of every call from now on, if any. */
  failWith: RaftError | undefined
  /** Commands that reached the log. */
  readonly commands: Array<string>
  /** The consistencies of the reads. */
  readonly reads: Array<string>
  /** The requested membership changes. */
  readonly changes: Array<MembershipChange>
  leader: NodeId | null
  health: RaftStatus["health"]
  /** Set it before the first request. */
  clusterId: string
  readonly stop: (error: RaftError) => Effect.Effect<void>
  readonly layer: Layer.Layer<KvMachine | RaftNode.Of<KvMachine>>
}

/** `historyBytes` limits the history of the machine. */
export const make = (name = "n1", historyBytes?: number): FakeRaft => {
  const { internals } = historyBytes === undefined ? KvMachine : KvMachine.withHistory(historyBytes)
  const { machine } = internals
  const instance = machine.make()
  const nodeId = NodeId.make(name)
  const failure = Deferred.makeUnsafe<never, RaftError>()
  let applied = 0

  const status = (): RaftStatus => {
    const { index, term } = StateMachineContract.metaAt(applied - 1)
    return {
      clusterName: ClusterName.make("test"),
      clusterId: ClusterId.make(fake.clusterId),
      missingFounders: [],
      refusals: [],
      groupId: defaultGroup,
      nodeId,
      role: fake.leader === nodeId ? "Leader" : "Follower",
      term: term,
      leader: fake.leader,
      commitIndex: index,
      appliedIndex: index,
      machineVersion: 0,
      lastIndex: index,
      health: fake.health,
      membership: Membership.ofVoters({ n1: "127.0.0.1:7001", n2: "127.0.0.1:7002" }),
      transferTo: null
    }
  }

  const proposeAt: Raft["proposeAt"] = (command) =>
    Effect.suspend(() => {
      if (fake.failWith !== undefined) return Effect.fail(fake.failWith)
      const meta = StateMachineContract.metaAt(applied++)
      fake.commands.push("key" in command ? `${command._tag} ${String(command.key)}` : command._tag)
      const decoded = machine.command.decode(machine.command.encode(command))
      const reply = machine.reply.decode(machine.reply.encode(instance.apply(decoded, meta)))
      return Effect.succeed({ index: meta.index, term: meta.term, reply })
    })

  const subscribe: Raft["subscribe"] = (request) =>
    Stream.callback<Uint8Array, RaftError>((queue) =>
      Effect.suspend((): Effect.Effect<unknown, never, Scope.Scope> => {
        if (fake.failWith !== undefined) return Queue.fail(queue, fake.failWith)
        const fail = (cause: unknown) => void Queue.failCauseUnsafe(queue, Cause.fail(invalidQuery(cause)))
        let items: Subscription | undefined
        const take = () => {
          try {
            items ??= instance.subscribe!(request, () => queueMicrotask(take))
            for (let item = items.next(); item !== undefined; item = items.next())
              Queue.offerUnsafe(queue, item)
          } catch (cause) {
            fail(cause)
          }
        }
        return Effect.acquireRelease(Effect.sync(take), () => Effect.sync(() => items?.close()))
      })
    )

  const fake: FakeRaft = {
    failWith: undefined,
    clusterId: "c".repeat(32),
    commands: [],
    reads: [],
    changes: [],
    leader: nodeId,
    health: { state: "Healthy", lagMillis: 0, unflushedMillis: 0, fsyncMillis: 1 },
    stop: (error) => Effect.asVoid(Deferred.fail(failure, error)),
    layer: Layer.suspend(() => Fixture.layerOn(() => raft))
  }

  const raft: Raft = {
    nodeId,
    groupId: defaultGroup,
    config: ResolvedConfig.make({}),
    proposeAt,
    propose: (command) => Effect.map(proposeAt(command), ({ reply }) => reply),
    submit: (command) => Effect.map(proposeAt(command), ({ index, term }) => ({ index, term })),
    sessions: LocalSessions.make(machine, { limits }).operations,
    committed: () => Stream.empty,
    subscribe,
    read: (f, options) =>
      References.CurrentLogAnnotations.use(({ fiber }) => {
        // The fiber that warns of the quota reads every second.
        if (fiber !== "quota") fake.reads.push(options?.consistency ?? "linearizable")
        return fake.failWith === undefined ? Effect.succeed(f(instance.view())) : Effect.fail(fake.failWith)
      }),
    view: instance.view,
    readStale: (f) =>
      Effect.succeed({ value: f(instance.view()), index: status().appliedIndex, ageMillis: 0 }),
    transferLeadership: (options) =>
      Effect.suspend(() =>
        fake.failWith === undefined ? Effect.succeed(options?.to ?? nodeId) : Effect.fail(fake.failWith)
      ),
    changeMembership: (change) =>
      Effect.suspend(() => {
        fake.changes.push(change)
        return fake.failWith === undefined ? Effect.succeed(status().membership) : Effect.fail(fake.failWith)
      }),
    backup: Effect.suspend(() =>
      fake.failWith === undefined
        ? Effect.succeed(
            BackupSource.fromMemory({ meta: snapshotMeta(status()), pieces: instance.snapshot() })
          )
        : Effect.fail(fake.failWith)
    ),
    status: Effect.sync(status),
    log: Effect.sync(() => {
      const { lastIndex, term } = status()
      return {
        baseIndex: LogIndex.zero,
        durableIndex: lastIndex,
        terms: [{ term, firstIndex: LogIndex.plus(LogIndex.zero, 1) }]
      }
    }),
    // Otherwise `LeaseExpiry` would read the state too.
    changes: Stream.empty,
    attributesOf: (id) => (id === "n2" ? { http: "http://127.0.0.1:8002", client: "127.0.0.1:9002" } : {}),
    waiting: Effect.succeed({ proposals: 0, reads: 0, forwarded: 0 }),
    clientService: {
      handshake: () => ({
        clusterName: ClusterName.make("test"),
        clusterId: null,
        groupId: defaultGroup,
        machineName: "test",
        nodeId,
        maxClientRequests: 1,
        maxCommandBytes: 1000,
        leaderAt: null
      }),
      accept: () => ({ take: () => undefined, resume: () => undefined, end: () => undefined })
    },
    outdated: Deferred.await(failure),
    failure: Deferred.await(failure)
  }
  return fake
}

const snapshotMeta = ({ appliedIndex, membership, term: lastTerm }: RaftStatus): SnapshotMeta => ({
  id: `n1-${appliedIndex}`,
  lastIndex: appliedIndex,
  lastTerm,
  lastTimestampMillis: 1,
  termStartMillis: 1,
  membership
})

/** A term, for errors that contain one. */
export const term = (number: number): Term => number as Term
