/**
 * Tests what `RaftTest.makeService` offers to a user's service on `Raft`: calls over the simulated network,
 * several clusters in one test, and the comparison of snapshots between nodes.
 *
 * The service is `Notebook`, a replicated list of texts. Its `add` appends a command to the leader's log and
 * returns the index, and `echo` returns its argument without using Raft. Ann and Bob are clients. The nodes
 * are real, their network and disks are simulated, and time is virtual: `drive` advances it until a call
 * ends.
 *
 * `outcomeOf` runs a test inside ours, and returns the text with which it fails, or "passes".
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Linearizability from "../../src/Linearizability.ts"
import * as RaftTest from "../../src/RaftTest.ts"
import { bytes, layer, Notebook, type Options, outcomeOf, text } from "../support/Notebook.ts"

/** The argument of an `echo` whose result does not matter. */
const anyValue = 1

/** Drives a call, and returns how it ends: with "ok", or with the tag of its error's reason. */
const endOf = <A>(cluster: RaftTest.ClusterControl, call: Effect.Effect<A, RaftError>) =>
  cluster.drive(Effect.match(call, { onFailure: ({ reason }) => reason._tag, onSuccess: () => "ok" }))

/** Starts three nodes with a `Notebook`. They have a leader before any virtual time has passed. */
const startCluster = Effect.gen(function* () {
  const cluster = yield* RaftTest.makeService(layer())
  const leader = yield* cluster.awaitLeader()
  /** The `Notebook` of a node, as a client sees it over the network. */
  const at = (nodeId: string, client = "ann") => cluster.client(client).connect(Notebook, nodeId)
  /** Waits for the calls that are still under way, and then reads the leader's texts without the network. */
  const appliedTexts = Effect.andThen(
    cluster.advance("3 seconds"),
    Context.get(cluster.app(leader), Notebook).texts()
  )
  return { cluster, leader, at, annAtLeader: at(leader), appliedTexts }
})

describe("a client's call", () => {
  it.effect("takes as long as the delays of its request and its reply", () =>
    Effect.gen(function* () {
      const { annAtLeader, cluster } = yield* startCluster
      yield* cluster.setLinks({ requestDelay: [7, 7], replyDelay: [20, 20] })
      // The command gets index 2, because the leader's own first entry has index 1.
      assert.strictEqual(yield* cluster.drive(annAtLeader.add("a")), 2)
      assert.strictEqual(yield* Clock.currentTimeMillis, 7 + 20)
    })
  )

  it.effect("fails with the error that the service returns", () =>
    Effect.gen(function* () {
      const { at, cluster, leader } = yield* startCluster
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      assert.strictEqual(yield* endOf(cluster, at(follower).add("b")), "NotLeader")
    })
  )

  it.effect(
    "has no effect if its request is lost, but does if its reply is lost, and both give the same error",
    () =>
      Effect.gen(function* () {
        const { annAtLeader, appliedTexts, cluster, leader } = yield* startCluster
        yield* cluster.setLinks({ requestLoss: 1 }, { from: "ann", to: leader })
        const lostRequest = yield* cluster.drive(Effect.flip(annAtLeader.add("request")))

        yield* cluster.setLinks({})
        yield* cluster.setLinks({ replyLoss: 1 }, { from: leader, to: "ann" })
        const lostReply = yield* cluster.drive(Effect.flip(annAtLeader.add("reply")))

        assert.strictEqual(lostRequest.outcome, "unknown")
        assert.strictEqual(lostRequest.message, lostReply.message)
        assert.deepEqual(yield* appliedTexts, ["reply"])
      })
  )

  it.effect("arrives exactly once, although its caller has given up and its link duplicates messages", () =>
    Effect.gen(function* () {
      const { annAtLeader, appliedTexts, cluster, leader } = yield* startCluster
      yield* cluster.setLinks({ requestDelay: [500, 500], duplication: 1 }, { from: "ann", to: leader })
      assert.deepEqual(
        yield* cluster.drive(Effect.timeoutOption(annAtLeader.add("late"), 100)),
        Option.none()
      )
      assert.deepEqual(yield* appliedTexts, ["late"])
    })
  )

  it.effect(
    "cannot reach an isolated node, and is blocked by a partition only if a side lists the client",
    () =>
      Effect.gen(function* () {
        const { at, cluster } = yield* startCluster
        /** How the calls of a client to n1, n2 and n3 end. */
        const callEachNode = (client: string) =>
          Effect.forEach(cluster.nodeIds, (nodeId) => endOf(cluster, at(nodeId, client).echo(anyValue)))

        yield* cluster.isolate("n1")
        assert.deepEqual(yield* callEachNode("bob"), ["OutcomeUnknown", "ok", "ok"])

        yield* cluster.heal
        yield* cluster.partition(["n1", "ann"], ["n2", "n3"])
        assert.deepEqual(yield* callEachNode("ann"), ["ok", "OutcomeUnknown", "OutcomeUnknown"])
        assert.deepEqual(yield* callEachNode("bob"), ["ok", "ok", "ok"])
      })
  )

  it.effect(
    "fails with OutcomeUnknown when its node is killed, and with Unreachable while the node is down",
    () =>
      Effect.gen(function* () {
        const { at, cluster } = yield* startCluster
        const answerAfterMillis = 5000
        const waiting = yield* Effect.forkChild(endOf(cluster, at("n1").echo(anyValue, answerAfterMillis)))
        yield* cluster.advance(100)
        yield* cluster.kill("n1")
        assert.strictEqual(yield* Fiber.join(waiting), "OutcomeUnknown")
        // The call has ended long before the node would have answered.
        assert.isBelow(yield* Clock.currentTimeMillis, 1000)

        assert.strictEqual(yield* endOf(cluster, at("n1").echo(anyValue)), "Unreachable")
      })
  )

  it.effect("fails with a list of the addresses if its node does not exist", () =>
    Effect.gen(function* () {
      const { at, cluster } = yield* startCluster
      const { message } = yield* cluster.drive(Effect.flip(at("n9").echo(anyValue)))
      assert.include(message, "no node has the address n9; the addresses are n1, n2, n3")
    })
  )

  it.effect("copies its arguments, so that the node does not see the caller's later changes", () =>
    Effect.gen(function* () {
      const { annAtLeader, cluster } = yield* startCluster
      const sent = { list: [new Map([["k", new Set([1])]])], bytes: bytes("a"), option: Option.some(1) }
      const echoing = yield* Effect.forkChild(annAtLeader.echo(sent), { startImmediately: true })
      // The request is under way now.
      sent.list[0]!.get("k")!.add(2)
      sent.bytes.fill(0)
      const expected = { list: [new Map([["k", new Set([1])]])], bytes: bytes("a"), option: Option.some(1) }
      assert.deepEqual(yield* cluster.drive(Fiber.join(echoing)), expected)
    })
  )

  it.effect("copies its result, so that the caller cannot change the node's state", () =>
    Effect.gen(function* () {
      const { annAtLeader, appliedTexts, cluster } = yield* startCluster
      // The handler of `texts` returns the service's own array.
      const received = yield* cluster.drive(annAtLeader.texts())
      received.push("mine")
      assert.deepEqual(yield* appliedTexts, [])
    })
  )

  it.effect("fails the test with the defect of its handler, even if the caller ignores errors", () =>
    Effect.gen(function* () {
      const test = Effect.flatMap(startCluster, ({ annAtLeader, cluster }) =>
        cluster.drive(Effect.ignore(annAtLeader.crash()))
      )
      assert.include(yield* outcomeOf(test), "has a fiber that died: Error: a bug in a handler")
    })
  )
})

describe("two clusters that are joined with the option `beside`", () => {
  /** Lets a test make a node call another node: `relay` calls `echo("hi")` at the address `to`. */
  class Relay extends Context.Service<
    Relay,
    { readonly relay: (to: string) => Effect.Effect<unknown, RaftError> }
  >()("test/Relay") {}

  /** It also logs each call, and its finalizer sends a farewell to a/n1. */
  const relayLayer = Layer.effect(
    Relay,
    Effect.gen(function* () {
      const network = yield* RaftTest.Network
      yield* Effect.addFinalizer(() => Effect.ignore(network.connect(Notebook, "a/n1").echo("farewell")))
      return {
        relay: (to) => Effect.andThen(Effect.log("relaying to", to), network.connect(Notebook, to).echo("hi"))
      }
    })
  )

  /**
   * Starts two clusters with the group ids "a" and "b", whose nodes have addresses such as a/n1. All nodes
   * run a `Notebook`, and those of b also a `Relay`.
   */
  const startBoth = (optionsOfA?: Options) =>
    Effect.gen(function* () {
      const describeCommand = (command: Uint8Array) => `Add(${text(command)})`
      const a = yield* RaftTest.makeService(layer(optionsOfA), {
        groupId: "a",
        seed: "both",
        describeCommand
      })
      const b = yield* RaftTest.makeService(Layer.merge(layer(), relayLayer), { groupId: "b", beside: a })
      /** How a call from b/n1 to this address ends. */
      const relayTo = (to: string) => endOf(a, Context.get(b.app("n1"), Relay).relay(to))
      return { a, b, relayTo }
    })

  describe("the network between them", () => {
    it.effect("lets their nodes call each other, unless the caller or the target is isolated", () =>
      Effect.gen(function* () {
        const { a, b, relayTo } = yield* startBoth()
        assert.strictEqual(yield* relayTo("a/n2"), "ok")

        // An isolated target cannot be reached, but the other nodes of its cluster can.
        yield* a.isolate("n2")
        assert.deepEqual([yield* relayTo("a/n2"), yield* relayTo("a/n1")], ["OutcomeUnknown", "ok"])

        // A partition separates the caller, b/n1, only from the nodes of its own cluster.
        yield* a.heal
        yield* b.partition(["n1"])
        assert.deepEqual([yield* relayTo("a/n2"), yield* relayTo("b/n2")], ["ok", "OutcomeUnknown"])

        // An isolated caller reaches only itself.
        yield* b.isolate("n1")
        assert.deepEqual([yield* relayTo("a/n2"), yield* relayTo("b/n1")], ["OutcomeUnknown", "ok"])
      })
    )

    it.effect("refuses a fault that would have no effect, and says why", () =>
      Effect.gen(function* () {
        const { a, relayTo } = yield* startBoth()
        // Asking for a client registers its name. Until then, faults would refuse "ann" as unknown.
        a.client("ann")

        // These two concern the link between b/n1 and Ann, but neither of them is a node of the cluster a.
        assert.include(
          yield* outcomeOf(a.cut({ from: "b/n1", to: "ann" })),
          "use the cluster of a node at one of its ends"
        )
        assert.include(
          yield* outcomeOf(a.partition(["ann"], ["n1", "b/n1"])),
          "use the cluster of a node at one of its ends"
        )
        // The id and the address of one node are on different sides.
        assert.include(yield* outcomeOf(a.partition(["n1"], ["a/n1"])), "names n1 twice")
        // The node belongs to the other cluster.
        assert.include(yield* outcomeOf(a.isolate("b/n1")), "expected one of n1, n2, n3")
        // The client's name is misspelled.
        assert.include(
          yield* outcomeOf(a.cut({ from: "n1", to: "an" })),
          "expected one of n1, n2, n3, ann, b/n1"
        )

        // None of the refused faults has cut b/n1 off from a/n1.
        assert.strictEqual(yield* relayTo("a/n1"), "ok")
      })
    )

    it.effect("applies the settings that the caller's cluster has for a link between them", () =>
      Effect.gen(function* () {
        const { b, relayTo } = yield* startBoth()
        yield* b.setLinks({ requestLoss: 1 }, { from: "n1", to: "a/n2" })
        assert.deepEqual([yield* relayTo("a/n2"), yield* relayTo("a/n1")], ["OutcomeUnknown", "ok"])
      })
    )

    it.effect("carries a call from the finalizer of a stopped node, but not from that of a killed one", () =>
      Effect.gen(function* () {
        const { b } = yield* startBoth()
        yield* b.kill("n1")
        yield* b.stop("n2")
        const farewells = b.trace().filter((line) => line.includes(`>> a/n1 echo("farewell")`))
        // A line of the trace begins with the time and the sender.
        const senders = farewells.map((line) => line.trim().split(/ +/)[1])
        assert.deepEqual(senders, ["b/n2"])
      })
    )
  })

  it.effect(
    "share one trace of faults, notes, logs, calls and commands, whose times match those in a counterexample",
    () =>
      Effect.gen(function* () {
        const { a, b } = yield* startBoth()
        const leader = yield* a.awaitLeader()
        yield* a.advance(1000)
        const recorder = yield* Linearizability.makeRecorder<Linearizability.KvInput, string>()

        // At 1000 ms, cause a fault, a note, a command in each cluster, and a call from Ann via b/n1 to a/n1.
        yield* b.isolate("n3")
        yield* a.note("now it counts")
        yield* a.node(leader).start(bytes("milk"))
        yield* b.node(yield* b.awaitLeader()).start(bytes(`{"op":"put"}`))
        const call = a.client("ann").connect(Relay, "b/n1").relay("a/n1")
        // The call is recorded as a read of a key that nobody has written. It returns "hi", so the checker of
        // linearizability will print it in a counterexample.
        const recordedAs = {
          client: 0,
          input: { op: "get", key: "k" } as const,
          output: String,
          didNotHappen: () => false
        }
        yield* a.drive(recorder.record(call, recordedAs))

        assert.deepEqual(a.trace(), b.trace())
        const trace = a.trace().join("\n").replaceAll(/ +/g, " ")
        for (const expected of [
          / 1000.000 fault isolate b\/n3\n 1000.000 test now it counts\n/,
          // The cluster a formats its commands with `describeCommand`, and b shows them as text.
          / a\/n\d Leader .* Proposed entries=\[Add\(milk\)\]/,
          / a\/n\d Follower .* Applied index=2 term=1 kind=Command command=Add\(milk\)/,
          / b\/n\d Leader .* Proposed entries=\[{"op":"put"}\]/,
          // Each of the four messages of the relayed call takes 1 ms.
          / 1000.000 ann >> b\/n1 relay\("a\/n1"\)\n/,
          / 1001.000 b\/n1 relaying to a\/n1\n/,
          / 1004.000 ann << b\/n1 relay\("a\/n1"\) returns "hi"/
        ])
          assert.match(trace, expected)

        // The counterexample shows the same times for the call.
        const { KvModel } = Linearizability
        const verdict = Linearizability.check(KvModel, yield* recorder.operations)
        assert.include(Linearizability.render(KvModel, verdict), "[1000.000, 1004.000 ms]")
      })
  )

  it.effect("abort a wait in one cluster at once when the other fails, and name their seed", () =>
    Effect.gen(function* () {
      const test = Effect.gen(function* () {
        // The command kills a fiber in the cluster a, while the test waits in the cluster b.
        const { a, b } = yield* startBoth({ onCommand: () => Effect.die("broken") })
        yield* a.node(yield* a.awaitLeader()).start(bytes("x"))
        yield* b.until("never", () => false)
      })
      assert.match(yield* outcomeOf(test), /The app of a\/n\d has a fiber that died[^]*seed: both/)
      assert.strictEqual(yield* Clock.currentTimeMillis, 0)
    })
  )

  /** The message with which `makeService` refuses these options. */
  const refusalOf = (options: RaftTest.ServiceOptions) =>
    Effect.map(Effect.flip(RaftTest.makeService(Layer.empty, options)), ({ message }) => message)

  it.effect("each need a groupId of their own", () =>
    Effect.gen(function* () {
      const { a } = yield* startBoth()
      const withoutGroupId = yield* RaftTest.makeService(Layer.empty)
      // The new cluster has no groupId, or one that is taken, or the earlier cluster has none.
      for (const options of [
        { beside: a },
        { beside: a, groupId: "b" },
        { beside: withoutGroupId, groupId: "c" }
      ])
        assert.match(yield* refusalOf(options), /^groupId: .* each need their own/)
    })
  )

  it.effect("cannot have different seeds", () =>
    Effect.gen(function* () {
      const { a } = yield* startBoth()
      assert.match(yield* refusalOf({ beside: a, groupId: "c", seed: "2" }), /^seed: .*"both"; leave it out/)
    })
  )
})

describe("the option compareSnapshots", () => {
  /**
   * The outcome of a test that adds the texts "a" and "b", at the indexes 2 and 3. After each entry, each
   * node calls `snapshotAt`, and takes the result as its snapshot unless that is `undefined`.
   */
  const outcomeWith = (snapshotAt: NonNullable<Options["snapshotAt"]>, checks: RaftTest.ServiceChecks) =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.makeService(layer({ snapshotAt }), checks)
      const leader = cluster.node(yield* cluster.awaitLeader())
      for (const added of ["a", "b"]) yield* leader.start(bytes(added))
      yield* cluster.advance("1 second")
    }).pipe(outcomeOf)

  /** The order in which a node iterates over its texts. It is different on n3. */
  const inOrderOf = (nodeId: string, texts: ReadonlyArray<string>) =>
    nodeId === "n3" ? texts.toReversed() : texts

  const decode = (snapshot: Uint8Array): unknown => JSON.parse(text(snapshot))

  it.effect(
    "finds a node whose snapshot lists the texts in another order, and names the byte or field that differs",
    () =>
      Effect.gen(function* () {
        const snapshotAt = (_: number, nodeId: string, texts: ReadonlyArray<string>) =>
          JSON.stringify({ owners: inOrderOf(nodeId, texts) })
        // Without the option, nobody notices.
        assert.strictEqual(yield* outcomeWith(snapshotAt, {}), "passes")
        // Byte 12 is the first text in `{"owners":["a","b"]}`.
        assert.match(
          yield* outcomeWith(snapshotAt, { compareSnapshots: true }),
          /snapshot at index 3 differs .* byte 12 is/
        )
        assert.match(
          yield* outcomeWith(snapshotAt, { compareSnapshots: decode }),
          /state.owners\[0\] is "[ab]" here/
        )
      })
  )

  it.effect("accepts equal states with different bytes if it is given a decoder", () =>
    Effect.gen(function* () {
      const snapshotAt = (_: number, nodeId: string, texts: ReadonlyArray<string>) =>
        JSON.stringify(Object.fromEntries(inOrderOf(nodeId, texts).map((key) => [key, 1])))
      assert.strictEqual(yield* outcomeWith(snapshotAt, { compareSnapshots: decode }), "passes")
    })
  )

  it.effect("fails the test if no two nodes have taken a snapshot at the same index", () =>
    Effect.gen(function* () {
      // Only n2 takes a snapshot at index 2, only n3 at index 3, and so on.
      const snapshotAt = (index: number, nodeId: string) => (nodeId === `n${index}` ? "{}" : undefined)
      assert.include(yield* outcomeWith(snapshotAt, { compareSnapshots: true }), "had nothing to compare")
    })
  )
})
