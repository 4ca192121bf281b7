/**
 * Tests the two main entry points of the test kit, as a user imports them. `RaftTest.make` starts a cluster
 * that the test controls, and `RaftTest.simulate` runs random clients against one, under random faults.
 *
 * The nodes are real. Their network and disks are simulated, and time is virtual.
 */
import { StateMachine } from "@effect-raft/core"
import { type Faults, RaftTest } from "@effect-raft/testing"
import { simulateSeed } from "@effect-raft/testing/unstable"
import { assert, describe, it } from "@effect/vitest"
import { Cause, Clock, Duration, Effect, Exit, Schema, Stream } from "effect"

class Odd extends Schema.TaggedError<Odd>()("Odd", {}) {}

/** A list of even numbers. `Add` returns the index of the new number, or the declared error `Odd`. */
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

/** The `next` of a workload whose clients add random numbers, about half of which are odd. */
const addRandomNumber = ({ rng }: { readonly rng: Faults.Rng }) => ({
  _tag: "Add" as const,
  number: rng.within([0, 99])
})

/** What an effect has died with, or `undefined` if it has succeeded. */
const defectOf = (exit: Exit.Exit<unknown, unknown>): unknown =>
  Exit.isFailure(exit) ? Cause.squash(exit.cause) : undefined

/**
 * Follows a live query in the background, and subscribes again 100 ms after its stream has ended or failed.
 * Returns a function that gives the last list that has arrived.
 */
const followLatest = Effect.fnUntraced(function* <E, R>(lists: Stream.Stream<ReadonlyArray<number>, E, R>) {
  let latest: ReadonlyArray<number> = []
  const subscribe = Stream.runForEach(lists, (list) =>
    Effect.sync(() => {
      latest = list
    })
  )
  yield* subscribe.pipe(
    Effect.ignore,
    Effect.andThen(Effect.sleep("100 millis")),
    Effect.forever,
    Effect.forkScoped
  )
  return () => latest
})

describe("RaftTest.make", () => {
  it.effect("during a partition, only the side with the majority commits commands", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Evens, { size: 5 })
      yield* cluster.awaitLeader()
      yield* cluster.partition(["n1", "n2"], ["n3", "n4", "n5"])
      const leader = yield* cluster.awaitLeader({ among: ["n3", "n4", "n5"] })
      yield* cluster.at(Evens, leader).Add({ number: 2 })
      yield* cluster.advance("1 second")
      const states = () => cluster.nodeIds.map((nodeId) => cluster.stateOf(Evens, nodeId))
      assert.deepStrictEqual(states(), [[], [], [2], [2], [2]])

      // A command that is sent to the minority fails, and no node applies it.
      const inMinority = yield* Effect.exit(cluster.at(Evens, "n1").Add({ number: 4 }))
      assert.isTrue(Exit.isFailure(inMinority))
      assert.deepStrictEqual(states(), [[], [], [2], [2], [2]])
    })
  )

  it.effect("a command waits for the delay of a link and the latency of a disk, given as Durations", () =>
    Effect.gen(function* () {
      // With two nodes, no command commits before the follower has written it.
      const cluster = yield* RaftTest.make(Evens, { size: 2 })
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      yield* cluster.at(Evens, leader).Add({ number: 0 })
      yield* cluster.setLinks({ requestDelay: ["40 millis", "40 millis"] }, { from: leader, to: follower })
      yield* cluster.disk(follower).setWriteLatency("30 millis")

      const startMillis = yield* Clock.currentTimeMillis
      yield* cluster.at(Evens, leader).Add({ number: 2 })
      const elapsedMillis = (yield* Clock.currentTimeMillis) - startMillis
      // The link takes 40 ms and the disk 30 ms. All other steps together may add up to 10 ms.
      assert.isAtLeast(elapsedMillis, 40 + 30)
      assert.isAtMost(elapsedMillis, 40 + 30 + 10)
    })
  )

  it.effect("`node` returns a RaftNode that has the given config, and that can add a spare node", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Evens, { spares: 1, config: { electionTimeout: "2 seconds" } })
      yield* cluster.client(Evens).Add({ number: 2 })
      const node = cluster.node(yield* cluster.awaitLeader())
      assert.strictEqual(Duration.toSeconds(node.config.electionTimeout), 2)

      // The members are n1 to n3, so the spare is n4.
      yield* cluster.drive(node.changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" }))
      yield* cluster.until("n4 has the list", () => cluster.stateOf(Evens, "n4").length === 1)
      assert.deepStrictEqual(cluster.stateOf(Evens, "n4"), [2])
    })
  )

  it.effect("an invalid config fails with InvalidOptions", () =>
    Effect.gen(function* () {
      const error = yield* Effect.flip(RaftTest.make(Evens, { config: { electionTimeout: -1 } }))
      assert.strictEqual(error._tag, "InvalidOptions")
    })
  )

  it.effect("a fault for an unknown node is a defect that lists the cluster's nodes", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Evens)
      assert.match(
        String(defectOf(yield* Effect.exit(cluster.isolate("n7")))),
        /"n7": expected one of n1, n2, n3/
      )
    })
  )
})

describe("RaftTest.simulate", () => {
  it("`next` and the operation history see decoded replies, declared errors and the labels of reads", () => {
    // A request that is a function is a read of the state.
    const readLength = Object.assign((list: ReadonlyArray<number>) => list.length, { label: "length" })
    const seenKinds = new Set<string>()
    for (const seed of [1, 2, 3]) {
      // `simulateSeed` makes one run, and returns the calls of its clients as `history`.
      const { failure, history } = simulateSeed(
        Evens,
        RaftTest.workload(Evens, {
          // A client reads only after an error. So a read in the history proves that `next` has seen one.
          next: (turn) => {
            const hasGotDeclaredError = turn.last?.outcome._tag === "Ok" && turn.last.outcome.output.isError
            return hasGotDeclaredError ? readLength : addRandomNumber(turn)
          }
        }),
        seed,
        { duration: "3 seconds", size: 3, faults: "none" }
      )
      assert.isUndefined(failure)
      for (const { input, outcome } of history) {
        // "Ok" means that the client has got an answer, which may be a declared error.
        if (outcome._tag !== "Ok") continue
        const { isError, value } = outcome.output
        const isRead = typeof input === "function"
        if (isRead) seenKinds.add(input.label!)
        else seenKinds.add(isError ? "error" : "success")

        const addsOddNumber = !isRead && input.number % 2 === 1
        assert.strictEqual(isError, addsOddNumber)
        if (isError) assert.instanceOf(value, Odd)
        else assert.strictEqual(typeof value, "number")
      }
    }
    assert.sameMembers([...seenKinds], ["length", "error", "success"])
  })

  it.effect(
    "if a workload's `check` fails, the simulation dies with its message, the seed and the trace",
    () =>
      Effect.gen(function* () {
        const exit = yield* Effect.exit(
          RaftTest.simulate(
            Evens,
            RaftTest.workload(Evens, { next: addRandomNumber, check: () => "never right" }),
            {
              seed: 7,
              size: 1,
              duration: "1 second"
            }
          )
        )
        const defect = defectOf(exit)
        assert.instanceOf(defect, RaftTest.SimulationFailed)
        assert.match(defect.message, /never right[^]*seed 7/)
        assert.isNotEmpty(defect.report.trace)
      })
  )

  it.effect(
    "a workload's `subscribers` can compare a live query with what an uninterrupted one would emit",
    () =>
      Effect.gen(function* () {
        let comparedNumbers = 0
        const summary = yield* RaftTest.simulate(
          Evens,
          RaftTest.workload(Evens, {
            next: addRandomNumber,
            subscribers: ({ at, nodeIds }) =>
              Effect.gen(function* () {
                const latestList = yield* followLatest(at(nodeIds[0]!).All.changes())

                // After the run, the last list that was received must be a prefix of the final list. The
                // streams of `expected` emit the whole run without interruptions, and then end.
                return (expected) =>
                  Effect.map(Effect.orDie(Stream.runCollect(expected.All.changes())), (answers) => {
                    const latest = latestList()
                    comparedNumbers += latest.length
                    const finalList = answers.at(-1)!
                    const isPrefix = latest.every((number, index) => finalList[index] === number)
                    return isPrefix ? undefined : "they differ"
                  })
              })
          }),
          { runs: 3, size: 3, duration: "3 seconds", operationsPerSecond: 20 }
        )
        assert.strictEqual(summary.runs, 3)
        // An empty list is a prefix of anything, so the check must have seen some numbers.
        assert.isAbove(comparedNumbers, 0)
      })
  )
})
