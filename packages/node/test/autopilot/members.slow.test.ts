/** The leader makes the members match the declared ones. */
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

const { first } = Piloted

describe("with a fixed list of members", () => {
  it.effect(
    "a node that has lost its data becomes a voter again, without a failed write, and the step is counted",
    () =>
      Effect.gen(function* () {
        const { cluster, members, startWriter } = yield* Piloted.make()
        const writes = yield* startWriter("n1")
        yield* Effect.andThen(cluster.wipe("n3"), cluster.start("n3"))
        yield* cluster.advance("2 seconds")
        assert.strictEqual(yield* members, "n1 n2 n3")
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

  it.effect("a silent member stays, and so do an operator's changes", () =>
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

  it.effect("nothing happens if a majority has lost its data", () =>
    Effect.gen(function* () {
      const { cluster } = yield* Piloted.make()
      for (const id of ["n2", "n3"]) yield* cluster.wipe(id)
      for (const id of ["n2", "n3"]) yield* cluster.start(id)
      yield* cluster.advance("30 seconds")
      const { leader, membership } = yield* cluster.node("n1").status
      assert.isNull(leader)
      assert.deepStrictEqual(cluster.stateOf(Journal, "n1"), ["first"])
      assert.isAtLeast(membership.voters.length, 2)
    })
  )

  it.effect(
    "a second node that dies during a rebuild leaves no leader until it is back, even if the volume returns",
    () =>
      Effect.gen(function* () {
        const cluster = yield* TestCluster.make(Journal, {
          size: 3,
          seed: "1",
          app: Autopilot.layer(RaftNode)
        })
        yield* cluster.awaitLeader()
        const volume = cluster.ownerOf("n3")
        const restartOn = (owner: typeof volume) =>
          Effect.andThen(
            cluster.kill("n3"),
            Effect.suspend(() => (cluster.mount(owner), cluster.start("n3")))
          )
        yield* restartOn({ ...volume, clusterName: "not-mounted" })
        yield* cluster.until("n3 is a learner", () => cluster.state("n1").membership.learners.length === 1)
        yield* Effect.andThen(cluster.kill("n2"), restartOn(volume))
        yield* cluster.advance("30 seconds")
        assert.isEmpty(cluster.leaders())
        yield* Effect.andThen(cluster.start("n2"), cluster.advance("5 seconds"))
        assert.lengthOf(cluster.state(yield* cluster.awaitLeader()).membership.voters, 3)
      })
  )

  it("a voter whose store the leader does not know yet is not rebuilt", () => {
    const voters = first(3).map((id) => ({ id, address: id, storeId: StoreId.make(id.slice(1).repeat(32)) }))
    const findSteps = (storeId: StoreId | null) =>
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
    assert.isEmpty(findSteps(null))
    assert.lengthOf(findSteps(voters[2]!.storeId), 1)
  })

  it.effect("a service on Raft is rebuilt too", () =>
    Effect.gen(function* () {
      const apply = Raft.use(({ applyCh }) =>
        Effect.forkScoped(Effect.ignore(Effect.forever(Queue.take(applyCh))))
      )
      const cluster = yield* RaftTest.makeService(
        Layer.merge(Layer.effectDiscard(apply), Autopilot.layer(Raft))
      )
      yield* cluster.awaitLeader()
      yield* Effect.andThen(cluster.wipe("n3"), cluster.start("n3"))
      yield* cluster.advance("2 seconds")
      yield* cluster.kill("n1")
      yield* cluster.awaitLeader({ among: ["n2", "n3"] })
    })
  )
})

describe("with a source", () => {
  it.effect("the cluster grows, shrinks, and grows again on the old data, without a failed write", () =>
    Effect.gen(function* () {
      const { cluster, declare, members, startWriter } = yield* Piloted.make({
        spares: 2,
        declared: first(3)
      })
      const writes = yield* startWriter("n1")
      for (const count of [5, 3, 5, 1]) {
        yield* Effect.andThen(declare(first(count)), cluster.advance("7 seconds"))
        assert.strictEqual(yield* members, first(count).join(" "))
      }
      assert.strictEqual(writes.failed, 0)
      assert.isAbove(writes.succeeded, 100)
    })
  )

  it.effect(
    "a member is not ready from when it is no longer declared, unless the declaration is not followed",
    () =>
      Effect.gen(function* () {
        const { cluster, declare, members } = yield* Piloted.make({ declared: first(3) })
        const listReady = Effect.filter(first(3), (id) =>
          cluster.drive(Effect.isSuccess(cluster.node(id).ready))
        )
        for (const ignored of [[], ["stranger"], undefined]) {
          yield* Effect.andThen(declare(ignored), cluster.advance("7 seconds"))
          assert.deepStrictEqual(yield* listReady, first(3))
        }
        // n3 stays a voter, because its successor never starts.
        yield* Effect.andThen(declare(["n1", "n2", "n4"]), cluster.advance("7 seconds"))
        assert.strictEqual(yield* members, "n1 n2 n3 | n4")
        assert.deepStrictEqual(yield* listReady, first(2))
        yield* Effect.andThen(declare(first(3)), cluster.advance("3 seconds"))
        assert.deepStrictEqual(yield* listReady, first(3))
      })
  )

  it.effect("a leader that is not declared transfers leadership, and is removed", () =>
    Effect.gen(function* () {
      const { atLeader, cluster, declare, members } = yield* Piloted.make({ size: 5, declared: first(5) })
      yield* atLeader((node) => node.transferLeadership({ to: "n5" }))
      yield* Effect.andThen(declare(first(3)), cluster.advance("8 seconds"))
      assert.strictEqual(yield* members, "n1 n2 n3")
    })
  )

  it.effect("a new leader does not undo a step because its own answer of the source is older", () =>
    Effect.gen(function* () {
      const { atLeader, cluster, declare, members } = yield* Piloted.make({ spares: 1, declared: first(3) })
      // From here on, n2 reads the source 800 ms after n1.
      yield* Effect.andThen(cluster.advance(800), cluster.restart("n2"))
      yield* cluster.advance(6_100)
      yield* Effect.andThen(declare(first(4)), cluster.advance(300))
      assert.include(yield* members, "n4")
      yield* atLeader((node) => node.transferLeadership({ to: "n2" }))
      yield* cluster.advance("3 seconds")
      assert.strictEqual(yield* members, "n1 n2 n3 n4")
      assert.notInclude(cluster.trace().join(), "has taken a step: remove")
    })
  )

  it.effect("a declared node is a learner before it runs, and the status says what is missing", () =>
    Effect.gen(function* () {
      const { activityOf, cluster, declare, members } = yield* Piloted.make({ spares: 1, declared: first(3) })
      yield* cluster.stop("n4")
      yield* Effect.andThen(declare(first(4)), cluster.advance("3 seconds"))
      assert.strictEqual(yield* members, "n1 n2 n3 | n4")
      assert.strictEqual(yield* activityOf("n1"), "it is waiting for n4 to connect")
      yield* Effect.andThen(cluster.start("n4"), cluster.advance("2 seconds"))
      assert.strictEqual(yield* members, "n1 n2 n3 n4")
      assert.isNull(yield* activityOf("n1"))
    })
  )

  it.effect("a voter that is replaced by another node stays until its successor votes", () =>
    Effect.gen(function* () {
      const { cluster, declare, members } = yield* Piloted.make({ spares: 1, declared: first(3) })
      yield* cluster.disk("n4").setWriteLatency("2 seconds")
      yield* declare(["n1", "n2", "n4"])
      for (let count = 0; count < 200; count++) {
        yield* cluster.advance("100 millis")
        assert.notStrictEqual(yield* members, "n1 n2 | n4")
      }
      assert.strictEqual(yield* members, "n1 n2 n4")
    })
  )

  it.effect.each([
    { what: "declares nobody", declared: [], activity: "no member is declared" },
    { what: "declares only strangers", declared: ["a", "b", "c"], activity: "Check the names" },
    {
      what: "declares an invalid name",
      declared: ["n1", "n 2"],
      activity: "cannot read the declared members"
    },
    { what: "has no answer", declared: undefined, activity: "cannot read the declared members: it is down" }
  ])("one that $what adds and removes nobody, but a node is still rebuilt", ({ activity, declared }) =>
    Effect.gen(function* () {
      const { activityOf, cluster, declare, members } = yield* Piloted.make({ declared: first(3) })
      yield* Effect.andThen(declare(declared), cluster.advance("7 seconds"))
      yield* Effect.andThen(cluster.wipe("n3"), cluster.start("n3"))
      yield* cluster.advance("5 seconds")
      assert.strictEqual(yield* members, "n1 n2 n3")
      assert.strictEqual((yield* cluster.node("n3").status).health.state, "Healthy")
      assert.include(yield* activityOf("n1"), activity)
    })
  )

  it.effect("nodes that are too few to elect a leader name the count to go back to", () =>
    Effect.gen(function* () {
      const { activityOf, cluster, declare } = yield* Piloted.make({ size: 5, declared: first(5) })
      for (const id of first(5)) yield* cluster.kill(id)
      yield* declare(first(2))
      for (const id of first(2)) yield* cluster.start(id)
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
          declared: first(3)
        })
        const stateOfN3 = Effect.map(
          Effect.suspend(() => cluster.node("n3").status),
          ({ health }) => health.state
        )
        for (let count = 0; count < 2; count++) {
          yield* Effect.andThen(cluster.wipe("n3"), cluster.start("n3"))
          yield* cluster.advance("1 second")
        }
        yield* Effect.andThen(declare(first(4)), cluster.advance("2 seconds"))
        assert.strictEqual(yield* members, "n1 n2 n3 n4")
        assert.strictEqual(yield* stateOfN3, "WrongStore")
        assert.include(yield* activityOf("n1"), "Check that it keeps its directory")
        yield* cluster.advance("10 seconds")
        assert.strictEqual(yield* stateOfN3, "Healthy")
      })
  )

  it.effect("a change that the autopilot would undo is refused, but a demotion stands", () =>
    Effect.gen(function* () {
      const { atLeader, cluster, members } = yield* Piloted.make({ declared: first(3) })
      for (const change of [
        { _tag: "Remove", nodeId: "n3" },
        { _tag: "ReplaceVoters", voters: ["n1", "n2"], mayRemove: ["n3"] },
        { _tag: "AddLearner", nodeId: "n9", address: "memory:n9" }
      ] as const) {
        const error = yield* atLeader((node) => Effect.flip(node.changeMembership(change)))
        assert.strictEqual(error.outcome, "none")
        assert.include(error.message, "Change the declared members instead")
      }
      yield* atLeader((node) => node.changeMembership({ _tag: "Demote", nodeId: "n3" }))
      yield* cluster.advance("10 seconds")
      assert.strictEqual(yield* members, "n1 n2 | n3")
    })
  )
})

it.effect.each([
  { app: Autopilot.layer(RaftNode, { maxStopDelay: "soon" as never }), text: "a positive, finite duration" },
  { app: Autopilot.layer(RaftNode, { source: "kubernetes" as never }), text: "expected a Layer" },
  {
    app: Autopilot.layer(RaftNode, {
      source: Layer.effect(Autopilot.MemberSource, Effect.fail(new Error("no such file")))
    }),
    text: "no such file"
  },
  { app: Autopilot.layer(RaftNode, { stopDelay: 1 } as never), text: "unknown option" },
  { app: Layer.merge(Autopilot.layer(RaftNode), Autopilot.layer(RaftNode)), text: "already has one" }
])("a mistake fails the start: $text", ({ app, text }) =>
  Effect.gen(function* () {
    assert.include((yield* Effect.flip(RaftTest.make(Journal, { size: 1, app }))).message, text)
  })
)
