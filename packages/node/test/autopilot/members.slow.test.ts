/**
 * Tests how the autopilot on the leader looks after the members. It always _rebuilds_ a voter that comes back
 * with another _store_ (data directory): it makes the node a learner, which is promoted when it has caught
 * up. If it has a _member source_, it also adds and removes members to match those that the source
 * _declares_.
 *
 * The nodes are real, and run in virtual time. `Piloted.make` starts three unless a `size` is given, and n1
 * leads. `spares` are further nodes that wait to be added. With `declared`, there is a fake source, whose
 * answer `declare` changes; `declare(undefined)` makes it fail. `members` lists the voters and then the
 * learners, as in "n1 n2 | n3". `startWriter` writes through a node every 100 ms.
 *
 * Each node reads the source once a second. A member is removed only when the answer has _settled_, which is
 * when all reads for 5 seconds have agreed.
 */
import { StoreId } from "@effect-raft/core/Identity"
import * as LogIndex from "@effect-raft/core/internal/raft/model/LogIndex"
import { Raft } from "@effect-raft/core/Raft"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Queue from "effect/Queue"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import * as Autopilot from "../../src/Autopilot.ts"
import { metrics } from "../../src/internal/autopilot/Metrics.ts"
import * as Steps from "../../src/internal/autopilot/Steps.ts"
import * as Piloted from "../support/Piloted.ts"

/** The ids of the first nodes: `firstNodeIds(3)` is n1, n2 and n3. */
const { firstNodeIds } = Piloted

/** Up to 1 second until the next read of the source, 5 for its answer to settle, and 1 to act on it. */
const timeToSettle = "7 seconds"

describe("without a member source", () => {
  it.effect(
    "a node that has lost its data becomes a voter again, without a failed write, and the step is counted",
    () =>
      Effect.gen(function* () {
        const { cluster, members, startWriter } = yield* Piloted.make()
        const writes = yield* startWriter("n1")

        // n3 comes back empty, and is rebuilt.
        yield* cluster.wipe("n3")
        yield* cluster.start("n3")
        yield* cluster.advance("2 seconds")
        assert.strictEqual(yield* members, "n1 n2 n3")

        // Without n2, writes commit only if n3 counts as a voter. About 40 are made in the 4 seconds.
        yield* cluster.kill("n2")
        yield* cluster.advance("2 seconds")
        assert.strictEqual(writes.failed, 0)
        assert.isAbove(writes.succeeded, 30)

        const rebuilds = Metric.withAttributes(metrics.steps, {
          node: "n1",
          group: "default",
          step: "rebuild"
        })
        assert.strictEqual((yield* Metric.value(rebuilds)).count, 1)
      }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))
  )

  it.effect(
    "a member that is down is not removed, and one that an operator has removed is not added again",
    () =>
      Effect.gen(function* () {
        const { atLeader, cluster, members } = yield* Piloted.make({ size: 5 })
        yield* atLeader((node) => node.changeMembership({ _tag: "Remove", nodeId: "n5" }))
        yield* cluster.kill("n4")
        yield* cluster.advance("1 minute")
        assert.strictEqual(yield* members, "n1 n2 n3 n4")
      })
  )

  it.effect("a node that an operator has removed is not ready", () =>
    Effect.gen(function* () {
      const { atLeader, cluster } = yield* Piloted.make()
      yield* atLeader((node) => node.changeMembership({ _tag: "Remove", nodeId: "n3" }))
      assert.isFalse(yield* cluster.drive(Effect.isSuccess(cluster.node("n3").ready)))
    })
  )

  it.effect(
    "if a majority has lost its data, there is no leader, and the remaining node keeps its state",
    () =>
      Effect.gen(function* () {
        const { cluster } = yield* Piloted.make()
        for (const id of ["n2", "n3"]) yield* cluster.wipe(id)
        for (const id of ["n2", "n3"]) yield* cluster.start(id)
        yield* cluster.advance("30 seconds")
        const { leader, membership } = yield* cluster.node("n1").status
        assert.isNull(leader)
        // `Piloted.make` has written this entry.
        assert.deepStrictEqual(cluster.stateOf(Journal, "n1"), ["first"])
        // While it still led, n1 may have begun to rebuild one node. It must not have become the only voter.
        assert.isAtLeast(membership.voters.length, 2)
      })
  )

  it.effect(
    "if a voter dies while another is rebuilt, there is no leader until it is back, even if the old disk returns",
    () =>
      Effect.gen(function* () {
        const cluster = yield* TestCluster.make(Journal, {
          size: 3,
          seed: "1",
          app: Autopilot.layer(RaftNode)
        })
        yield* cluster.awaitLeader()
        // A disk is identified by its owner, so an owner with another cluster name selects an empty disk.
        const originalDisk = cluster.ownerOf("n3")
        const emptyDisk = { ...originalDisk, clusterName: "not-mounted" }
        const restartN3On = Effect.fnUntraced(function* (disk: typeof originalDisk) {
          yield* cluster.kill("n3")
          cluster.mount(disk)
          yield* cluster.start("n3")
        })

        // n3 starts without its disk, so the leader begins to rebuild it.
        yield* restartN3On(emptyDisk)
        yield* cluster.until("n3 is a learner", () => cluster.state("n1").membership.learners.length === 1)

        // n2 dies, and n3 gets its disk back. But n3 is no longer a voter, so n1 has no majority.
        yield* cluster.kill("n2")
        yield* restartN3On(originalDisk)
        yield* cluster.advance("30 seconds")
        assert.isEmpty(cluster.leaders())

        // When n2 is back, the rebuild completes.
        yield* cluster.start("n2")
        yield* cluster.advance("5 seconds")
        assert.lengthOf(cluster.state(yield* cluster.awaitLeader()).membership.voters, 3)
      })
  )

  it("a voter whose store the leader does not know yet is not rebuilt", () => {
    // A store id has 32 hex digits. That of n1 is 111…, that of n2 is 222…, and so on.
    const storeIdOf = (nodeId: string) => StoreId.make(nodeId.slice(1).repeat(32))
    const voters = firstNodeIds(3).map((id) => ({ id, address: id, storeId: storeIdOf(id) }))
    /** The steps of the leader n1, without a member source, if it sees n2 running with this store. */
    const stepsIfN2Has = (storeId: StoreId | null) =>
      Steps.findSteps(
        {
          nodeId: "n1",
          membership: { _tag: "Simple", voters, learners: [] },
          peers: [
            {
              nodeId: "n2",
              isReachable: true,
              storeId,
              matchIndex: LogIndex.zero,
              appliedIndex: LogIndex.zero,
              receiving: null,
              missingBytes: 0
            }
          ]
        },
        undefined
      )
    assert.isEmpty(stepsIfN2Has(null))
    // For comparison, a store that is known to be a different one does lead to a step.
    assert.lengthOf(stepsIfN2Has(storeIdOf("n3")), 1)
  })

  it.effect("a node that runs the low-level `Raft` service instead of a state machine is rebuilt too", () =>
    Effect.gen(function* () {
      const discardCommitted = Raft.use(({ applyCh }) =>
        Effect.forkScoped(Effect.ignore(Effect.forever(Queue.take(applyCh))))
      )
      const cluster = yield* RaftTest.makeService(
        Layer.merge(Layer.effectDiscard(discardCommitted), Autopilot.layer(Raft))
      )
      yield* cluster.awaitLeader()
      yield* cluster.wipe("n3")
      yield* cluster.start("n3")
      yield* cluster.advance("2 seconds")

      // The other two can elect a leader only if n3 is a voter again.
      yield* cluster.kill("n1")
      assert.oneOf(yield* cluster.awaitLeader({ among: ["n2", "n3"] }), ["n2", "n3"])
    })
  )
})

describe("with a member source", () => {
  it.effect(
    "the cluster grows, shrinks, and grows again with the nodes that it had removed, without a failed write",
    () =>
      Effect.gen(function* () {
        const { cluster, declare, members, startWriter } = yield* Piloted.make({
          spares: 2,
          declared: firstNodeIds(3)
        })
        const writes = yield* startWriter("n1")
        for (const count of [5, 3, 5, 1]) {
          yield* declare(firstNodeIds(count))
          yield* cluster.advance(timeToSettle)
          assert.strictEqual(yield* members, firstNodeIds(count).join(" "))
        }
        assert.strictEqual(writes.failed, 0)
        // The writer must have kept going: the 28 seconds have room for about 280 writes.
        assert.isAbove(writes.succeeded, 100)
      })
  )

  it.effect(
    "a member is not ready while it is not declared, unless the autopilot ignores the source's answer",
    () =>
      Effect.gen(function* () {
        const { cluster, declare, members } = yield* Piloted.make({ declared: firstNodeIds(3) })
        const listReady = Effect.filter(firstNodeIds(3), (id) =>
          cluster.drive(Effect.isSuccess(cluster.node(id).ready))
        )

        // The autopilot ignores an answer that names none of the voters, and a read that fails.
        const failedRead = undefined
        for (const ignoredAnswer of [[], ["stranger"], failedRead]) {
          yield* declare(ignoredAnswer)
          yield* cluster.advance(timeToSettle)
          assert.deepStrictEqual(yield* listReady, firstNodeIds(3))
        }

        // n3 is no longer declared. It stays a voter, because its successor n4 never starts, but is not
        // ready.
        yield* declare(["n1", "n2", "n4"])
        yield* cluster.advance(timeToSettle)
        assert.strictEqual(yield* members, "n1 n2 n3 | n4")
        assert.deepStrictEqual(yield* listReady, firstNodeIds(2))

        // It is ready again when it is declared again.
        yield* declare(firstNodeIds(3))
        yield* cluster.advance("3 seconds")
        assert.deepStrictEqual(yield* listReady, firstNodeIds(3))
      })
  )

  it.effect("a leader that is not declared transfers leadership, and is removed", () =>
    Effect.gen(function* () {
      const { atLeader, cluster, declare, members } = yield* Piloted.make({
        size: 5,
        declared: firstNodeIds(5)
      })
      yield* atLeader((node) => node.transferLeadership({ to: "n5" }))
      yield* declare(firstNodeIds(3))
      yield* cluster.advance("8 seconds")
      assert.include(cluster.trace().join(), "has taken a step: transfer leadership")
      assert.strictEqual(yield* members, "n1 n2 n3")
    })
  )

  it.effect("a new leader does not remove a node that was added after its own last read of the source", () =>
    Effect.gen(function* () {
      const { atLeader, cluster, declare, members } = yield* Piloted.make({
        spares: 1,
        declared: firstNodeIds(3)
      })

      // The restart makes n2 read the source 800 ms after n1. Then wait until its answer has settled, and n1
      // is 100 ms away from its next read.
      yield* cluster.advance("800 millis")
      yield* cluster.restart("n2")
      yield* cluster.advance("6100 millis")

      // n1 reads the new answer and adds n4, before n2 reads again.
      yield* declare(firstNodeIds(4))
      yield* cluster.advance("300 millis")
      assert.include(yield* members, "n4")

      // If n2 went by its settled answer, it would now remove n4, and add it again after its next read.
      yield* atLeader((node) => node.transferLeadership({ to: "n2" }))
      yield* cluster.advance("3 seconds")
      assert.strictEqual(yield* members, "n1 n2 n3 n4")
      assert.notInclude(cluster.trace().join(), "has taken a step: remove")
    })
  )

  it.effect(
    "a declared node that is down becomes a learner, and the leader reports waiting for it until it starts",
    () =>
      Effect.gen(function* () {
        const { activityOf, cluster, declare, members } = yield* Piloted.make({
          spares: 1,
          declared: firstNodeIds(3)
        })
        yield* cluster.stop("n4")
        yield* declare(firstNodeIds(4))
        yield* cluster.advance("3 seconds")
        assert.strictEqual(yield* members, "n1 n2 n3 | n4")
        assert.strictEqual(yield* activityOf("n1"), "it is waiting for n4 to connect")

        yield* cluster.start("n4")
        yield* cluster.advance("2 seconds")
        assert.strictEqual(yield* members, "n1 n2 n3 n4")
        assert.isNull(yield* activityOf("n1"))
      })
  )

  it.effect("a voter that is replaced by another node stays until its successor is a voter", () =>
    Effect.gen(function* () {
      const { cluster, declare, members } = yield* Piloted.make({ spares: 1, declared: firstNodeIds(3) })
      // The slow disk keeps n4 a learner for a while.
      yield* cluster.disk("n4").setWriteLatency("2 seconds")
      yield* declare(["n1", "n2", "n4"])
      // The cluster is never down to two voters.
      for (let elapsedMillis = 0; elapsedMillis < 20_000; elapsedMillis += 100) {
        yield* cluster.advance("100 millis")
        assert.notStrictEqual(yield* members, "n1 n2 | n4")
      }
      assert.strictEqual(yield* members, "n1 n2 n4")
    })
  )
})

describe("with a member source, when something is wrong", () => {
  it.effect.each([
    { what: "declares nobody", declared: [], activity: "no member is declared" },
    { what: "declares only non-members", declared: ["a", "b", "c"], activity: "Check the names" },
    {
      what: "declares an invalid name",
      declared: ["n1", "n 2"],
      activity: "cannot read the declared members"
    },
    { what: "has no answer", declared: undefined, activity: "cannot read the declared members: it is down" }
  ])(
    "if the source $what, nobody is added or removed, but an emptied node is still rebuilt",
    ({ activity, declared }) =>
      Effect.gen(function* () {
        const { activityOf, cluster, declare, members } = yield* Piloted.make({ declared: firstNodeIds(3) })
        yield* declare(declared)
        yield* cluster.advance(timeToSettle)
        yield* cluster.wipe("n3")
        yield* cluster.start("n3")
        yield* cluster.advance("5 seconds")
        assert.strictEqual(yield* members, "n1 n2 n3")
        assert.strictEqual((yield* cluster.node("n3").status).health.state, "Healthy")
        assert.include(yield* activityOf("n1"), activity)
      })
  )

  it.effect(
    "if too few voters are declared and running to elect a leader, the status says how many to go back to",
    () =>
      Effect.gen(function* () {
        const { activityOf, cluster, declare } = yield* Piloted.make({ size: 5, declared: firstNodeIds(5) })
        // The cluster is scaled from five to two while it is down, so no leader can remove the other three.
        for (const id of firstNodeIds(5)) yield* cluster.kill(id)
        yield* declare(firstNodeIds(2))
        for (const id of firstNodeIds(2)) yield* cluster.start(id)
        yield* cluster.advance("5 seconds")
        assert.include(yield* activityOf("n2"), "Go back to 5 members")
      })
  )

  it.effect(
    "a node that comes back empty again and again is rebuilt with backoff, which holds up no other step",
    () =>
      Effect.gen(function* () {
        const { activityOf, cluster, declare, members } = yield* Piloted.make({
          spares: 1,
          declared: firstNodeIds(3)
        })
        const healthOfN3 = Effect.map(
          Effect.suspend(() => cluster.node("n3").status),
          ({ health }) => health.state
        )

        // n3 loses its data twice. The first rebuild starts a backoff of 5 seconds, which delays the second.
        for (let count = 0; count < 2; count++) {
          yield* cluster.wipe("n3")
          yield* cluster.start("n3")
          yield* cluster.advance("1 second")
        }

        // During the backoff, n4 is added, while n3 still waits.
        yield* declare(firstNodeIds(4))
        yield* cluster.advance("2 seconds")
        assert.strictEqual(yield* members, "n1 n2 n3 n4")
        assert.strictEqual(yield* healthOfN3, "WrongStore")
        assert.include(yield* activityOf("n1"), "Check that it keeps its directory")

        // After the backoff, n3 is rebuilt.
        yield* cluster.advance("10 seconds")
        assert.strictEqual(yield* healthOfN3, "Healthy")
      })
  )

  it.effect(
    "an operator's change is refused if the autopilot would undo it, but a demotion is accepted and lasts",
    () =>
      Effect.gen(function* () {
        const { atLeader, cluster, members } = yield* Piloted.make({ declared: firstNodeIds(3) })

        // Each of these would remove a node that is declared, or add one that is not.
        for (const change of [
          { _tag: "Remove", nodeId: "n3" },
          { _tag: "ReplaceVoters", voters: ["n1", "n2"], mayRemove: ["n3"] },
          { _tag: "AddLearner", nodeId: "n9", address: "memory:n9" }
        ] as const) {
          const error = yield* atLeader((node) => Effect.flip(node.changeMembership(change)))
          assert.strictEqual(error.outcome, "none")
          assert.include(error.message, "Change the declared members instead")
        }

        // The source does not say which members vote, so the autopilot leaves a demotion alone.
        yield* atLeader((node) => node.changeMembership({ _tag: "Demote", nodeId: "n3" }))
        yield* cluster.advance("10 seconds")
        assert.strictEqual(yield* members, "n1 n2 | n3")
      })
  )
})

/** An autopilot with options that the types forbid, as a caller in JavaScript could pass them. */
const autopilotWithUnchecked = (options: object) => Autopilot.layer(RaftNode, options)

it.effect.each([
  {
    what: "a `maxStopDelay` that is not a duration",
    app: autopilotWithUnchecked({ maxStopDelay: "soon" }),
    message: "a positive, finite duration"
  },
  {
    what: "a source that is not a Layer",
    app: autopilotWithUnchecked({ source: "kubernetes" }),
    message: "expected a Layer"
  },
  {
    what: "a source whose Layer fails",
    app: Autopilot.layer(RaftNode, {
      source: Layer.effect(Autopilot.MemberSource, Effect.fail(new Error("no such file")))
    }),
    message: "no such file"
  },
  {
    what: "an unknown option",
    app: autopilotWithUnchecked({ stopDelay: 1 }),
    message: "unknown option"
  },
  {
    what: "two autopilots",
    app: Layer.merge(Autopilot.layer(RaftNode), Autopilot.layer(RaftNode)),
    message: "already has one"
  }
])("a node fails to start with $what, and says why", ({ app, message }) =>
  Effect.gen(function* () {
    const error = yield* Effect.flip(RaftTest.make(Journal, { size: 1, app }))
    assert.include(error.message, message)
  })
)
