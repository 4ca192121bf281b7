/** The public cluster and simulation, with a machine that has a declared error. */
import { StateMachine } from "@effect-raft/core"
import { type Faults, RaftTest } from "@effect-raft/testing"
import { simulateSeed } from "@effect-raft/testing/unstable"
import { assert, describe, it } from "@effect/vitest"
import { Cause, Clock, Duration, Effect, Exit, Schema, Stream } from "effect"

class Odd extends Schema.TaggedError<Odd>()("Odd", {}) {}

/** A list of even numbers. */
class Evens extends StateMachine.Service<Evens>()("test/Evens", {
  state: Schema.Array(Schema.Int),
  initial: [],
  commands: {
    Add: {
      payload: { number: Schema.Int },
      success: Schema.Int,
      error: Odd,
      apply: (list, { number }) =>
        number % 2 === 0 ? { state: [...list, number], success: list.length } : { error: new Odd() }
    }
  },
  queries: { All: { success: Schema.Array(Schema.Int), read: (list) => list } }
}) {}

const add = ({ rng }: { readonly rng: Faults.Rng }) => ({
  _tag: "Add" as const,
  number: rng.within([0, 99])
})

const defectOf = (exit: Exit.Exit<unknown, unknown>): unknown =>
  Exit.isFailure(exit) ? Cause.squash(exit.cause) : undefined

describe("RaftTest.make", () => {
  it.effect("only the majority of a partition commits", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Evens, { size: 5 })
      yield* cluster.awaitLeader()
      yield* cluster.partition(["n1", "n2"], ["n3", "n4", "n5"])
      const leader = yield* cluster.awaitLeader({ among: ["n3", "n4", "n5"] })
      yield* cluster.at(Evens, leader).Add({ number: 2 })
      yield* cluster.advance("1 second")
      assert.deepStrictEqual(
        cluster.nodeIds.map((nodeId) => cluster.stateOf(Evens, nodeId)),
        [[], [], [2], [2], [2]]
      )
    })
  )

  it.effect("links and disks take durations", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Evens, { size: 2 })
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      yield* cluster.at(Evens, leader).Add({ number: 0 })
      yield* cluster.setLinks({ requestDelay: ["40 millis", "40 millis"] }, { from: leader, to: follower })
      yield* cluster.disk(follower).setWriteLatency("30 millis")
      const startMillis = yield* Clock.currentTimeMillis
      yield* cluster.at(Evens, leader).Add({ number: 2 })
      assert.closeTo((yield* Clock.currentTimeMillis) - startMillis, 75, 5)
    })
  )

  it.effect("adds a spare node through the RaftNode", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Evens, { spares: 1, config: { electionTimeout: "2 seconds" } })
      yield* cluster.client(Evens).Add({ number: 2 })
      const node = cluster.node(yield* cluster.awaitLeader())
      assert.strictEqual(Duration.toSeconds(node.config.electionTimeout), 2)
      yield* cluster.drive(node.changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" }))
      yield* cluster.until("n4 has the list", () => cluster.stateOf(Evens, "n4").length === 1)
    })
  )

  it.effect("refuses an invalid config, and a node that it does not have", () =>
    Effect.gen(function* () {
      const error = yield* Effect.flip(RaftTest.make(Evens, { config: { electionTimeout: -1 } }))
      assert.strictEqual(error._tag, "InvalidOptions")
      const cluster = yield* RaftTest.make(Evens)
      assert.match(
        String(defectOf(yield* Effect.exit(cluster.isolate("n7")))),
        /"n7": expected one of n1, n2, n3/
      )
    })
  )
})

describe("RaftTest.simulate", () => {
  it("reports decoded replies, errors and labelled reads, to `next` and in the history", () => {
    const length = Object.assign((list: ReadonlyArray<number>) => list.length, { label: "length" })
    const seen = new Set<string>()
    for (const seed of [1, 2, 3]) {
      const { failure, history } = simulateSeed(
        Evens,
        RaftTest.workload(Evens, {
          next: (turn) =>
            turn.last?.outcome._tag === "Ok" && turn.last.outcome.output.isError ? length : add(turn)
        }),
        seed,
        { duration: "3 seconds", size: 3, faults: "none" }
      )
      assert.isUndefined(failure)
      for (const { input, outcome } of history) {
        if (outcome._tag !== "Ok") continue
        const { isError, value } = outcome.output
        seen.add(typeof input === "function" ? input.label! : isError ? "error" : "success")
        assert.strictEqual(isError, typeof input !== "function" && input.number % 2 === 1)
        assert.isTrue(isError ? value instanceof Odd : typeof value === "number")
      }
    }
    assert.sameMembers([...seen], ["length", "error", "success"])
  })

  it.effect("dies with the seed and the report when the check of a workload fails", () =>
    Effect.gen(function* () {
      const exit = yield* Effect.exit(
        RaftTest.simulate(Evens, RaftTest.workload(Evens, { next: add, check: () => "never right" }), {
          seed: 7,
          size: 1,
          duration: "1 second"
        })
      )
      const defect = defectOf(exit)
      assert.instanceOf(defect, RaftTest.SimulationFailed)
      assert.match(defect.message, /never right[^]*seed 7/)
      assert.isNotEmpty(defect.report.trace)
    })
  )

  it.effect("subscribers receive what a run without faults gives", () =>
    Effect.gen(function* () {
      let compared = 0
      const summary = yield* RaftTest.simulate(
        Evens,
        RaftTest.workload(Evens, {
          next: add,
          subscribers: ({ at, nodeIds }) =>
            Effect.gen(function* () {
              let latest: ReadonlyArray<number> = []
              yield* at(nodeIds[0]!)
                .All.changes()
                .pipe(
                  Stream.runForEach((list) => Effect.sync(() => (latest = list))),
                  Effect.ignore,
                  Effect.andThen(Effect.sleep("100 millis")),
                  Effect.forever,
                  Effect.forkScoped
                )
              return (expected) =>
                Effect.map(Effect.orDie(Stream.runCollect(expected.All.changes())), (answers) => {
                  compared += latest.length
                  const all = answers.at(-1)!
                  return latest.every((number, at) => all[at] === number) ? undefined : "they differ"
                })
            })
        }),
        { runs: 3, size: 3, duration: "3 seconds", operationsPerSecond: 20 }
      )
      assert.strictEqual(summary.runs, 3)
      assert.isAbove(compared, 0)
    })
  )
})
