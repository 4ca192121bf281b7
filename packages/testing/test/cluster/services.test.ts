/**
 * What a service on `Raft` gets from the kit: calls over the simulated network, one trace, and a comparison
 * of its snapshots.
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

/** How a call ends: "ok", or the reason of its error. */
const endOf = <A>(cluster: RaftTest.ClusterControl, call: Effect.Effect<A, RaftError>) =>
  cluster.drive(Effect.match(call, { onFailure: ({ reason }) => reason._tag, onSuccess: () => "ok" }))

const start = Effect.gen(function* () {
  const cluster = yield* RaftTest.makeService(layer())
  const leader = yield* cluster.awaitLeader()
  const at = (nodeId: string, client = "ann") => cluster.client(client).connect(Notebook, nodeId)
  const applied = Effect.andThen(
    cluster.advance("3 seconds"),
    Context.get(cluster.app(leader), Notebook).texts()
  )
  return { cluster, leader, at, ann: at(leader), applied }
})

describe("a client's call", () => {
  it.effect("takes the delays of its link, and returns the service's own errors", () =>
    Effect.gen(function* () {
      const { ann, at, cluster, leader } = yield* start
      yield* cluster.setLinks({ requestDelay: [7, 7], replyDelay: [20, 20] })
      assert.strictEqual(yield* cluster.drive(ann.add("a")), 2)
      assert.strictEqual(yield* Clock.currentTimeMillis, 27)
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      assert.strictEqual(yield* endOf(cluster, at(follower).add("b")), "NotLeader")
    })
  )

  it.effect("whose request is lost has no effect, and one whose reply is lost has, with the same error", () =>
    Effect.gen(function* () {
      const { ann, applied, cluster, leader } = yield* start
      yield* cluster.setLinks({ requestLoss: 1 }, { from: "ann", to: leader })
      const request = yield* cluster.drive(Effect.flip(ann.add("request")))
      yield* cluster.setLinks({})
      yield* cluster.setLinks({ replyLoss: 1 }, { from: leader, to: "ann" })
      const reply = yield* cluster.drive(Effect.flip(ann.add("reply")))
      assert.deepEqual([request.outcome, request.message], ["unknown", reply.message])
      assert.deepEqual(yield* applied, ["reply"])
    })
  )

  it.effect("arrives once, even after its caller has given up, and on a link that duplicates messages", () =>
    Effect.gen(function* () {
      const { ann, applied, cluster, leader } = yield* start
      yield* cluster.setLinks({ requestDelay: [500, 500], duplication: 1 }, { from: "ann", to: leader })
      assert.deepEqual(yield* cluster.drive(Effect.timeoutOption(ann.add("late"), 100)), Option.none())
      assert.deepEqual(yield* applied, ["late"])
    })
  )

  it.effect("is cut off by isolate, and by a partition only if that names the client", () =>
    Effect.gen(function* () {
      const { at, cluster } = yield* start
      const reach = (client: string) =>
        Effect.forEach(cluster.nodeIds, (nodeId) => endOf(cluster, at(nodeId, client).echo(1)))
      yield* cluster.isolate("n1")
      assert.deepEqual(yield* reach("bob"), ["OutcomeUnknown", "ok", "ok"])
      yield* cluster.heal
      yield* cluster.partition(["n1", "ann"], ["n2", "n3"])
      assert.deepEqual(yield* reach("ann"), ["ok", "OutcomeUnknown", "OutcomeUnknown"])
      assert.deepEqual(yield* reach("bob"), ["ok", "ok", "ok"])
    })
  )

  it.effect("ends when its node is killed, and is refused while that is down or does not exist", () =>
    Effect.gen(function* () {
      const { at, cluster } = yield* start
      const waiting = yield* Effect.forkChild(endOf(cluster, at("n1").echo(1, 5000)))
      yield* cluster.advance(100)
      yield* cluster.kill("n1")
      assert.strictEqual(yield* Fiber.join(waiting), "OutcomeUnknown")
      assert.isBelow(yield* Clock.currentTimeMillis, 1000)
      assert.strictEqual(yield* endOf(cluster, at("n1").echo(1)), "Unreachable")
      const { message } = yield* cluster.drive(Effect.flip(at("n9").echo(1)))
      assert.include(message, "no node has the address n9; the addresses are n1, n2, n3")
    })
  )

  it.effect("shares no mutable data with the node", () =>
    Effect.gen(function* () {
      const { ann, applied, cluster } = yield* start
      const sent = { list: [new Map([["k", new Set([1])]])], bytes: bytes("a"), option: Option.some(1) }
      const echoing = yield* Effect.forkChild(ann.echo(sent), { startImmediately: true })
      sent.list[0]!.get("k")!.add(2)
      sent.bytes.fill(0)
      const expected = { list: [new Map([["k", new Set([1])]])], bytes: bytes("a"), option: Option.some(1) }
      assert.deepEqual(yield* cluster.drive(Fiber.join(echoing)), expected)
      ;(yield* cluster.drive(ann.texts())).push("mine")
      assert.deepEqual(yield* applied, [])
    })
  )

  it.effect("whose handler dies fails the test with that defect", () =>
    Effect.gen(function* () {
      const test = Effect.flatMap(start, ({ ann, cluster }) => cluster.drive(Effect.ignore(ann.crash())))
      assert.include(yield* outcomeOf(test), "has a fiber that died: Error: a bug in a handler")
    })
  )
})

describe("clusters beside each other", () => {
  /** Passes a value to a node of another group, and back. */
  class Relay extends Context.Service<
    Relay,
    { readonly relay: (to: string) => Effect.Effect<unknown, RaftError> }
  >()("test/Relay") {}
  const relay = Layer.effect(
    Relay,
    Effect.gen(function* () {
      const network = yield* RaftTest.Network
      yield* Effect.addFinalizer(() => Effect.ignore(network.connect(Notebook, "a/n1").echo("farewell")))
      return {
        relay: (to) => Effect.andThen(Effect.log("relaying to", to), network.connect(Notebook, to).echo("hi"))
      }
    })
  )
  const startBoth = (options?: Options) =>
    Effect.gen(function* () {
      const describeCommand = (command: Uint8Array) => `Add(${text(command)})`
      const a = yield* RaftTest.makeService(layer(options), { groupId: "a", seed: "both", describeCommand })
      const b = yield* RaftTest.makeService(Layer.merge(layer(), relay), { groupId: "b", beside: a })
      const relayTo = (to: string) => endOf(a, Context.get(b.app("n1"), Relay).relay(to))
      return { a, b, relayTo }
    })

  it.effect("call each other, unless either has cut its node off", () =>
    Effect.gen(function* () {
      const { a, b, relayTo } = yield* startBoth()
      assert.strictEqual(yield* relayTo("a/n2"), "ok")
      yield* a.isolate("n2")
      assert.deepEqual([yield* relayTo("a/n2"), yield* relayTo("a/n1")], ["OutcomeUnknown", "ok"])
      yield* Effect.andThen(a.heal, b.partition(["n1"]))
      assert.deepEqual([yield* relayTo("a/n2"), yield* relayTo("b/n2")], ["ok", "OutcomeUnknown"])
      yield* b.isolate("n1")
      assert.deepEqual([yield* relayTo("a/n2"), yield* relayTo("b/n1")], ["OutcomeUnknown", "ok"])
    })
  )

  it.effect(
    "refuse a fault that would do nothing, and apply the settings that the caller's cluster has for a link",
    () =>
      Effect.gen(function* () {
        const { a, b, relayTo } = yield* startBoth()
        a.client("ann")
        for (const [fault, expected] of [
          [a.cut({ from: "b/n1", to: "ann" }), "use the cluster of a node at one of its ends"],
          [a.partition(["ann"], ["n1", "b/n1"]), "use the cluster of a node at one of its ends"],
          [a.partition(["n1"], ["a/n1"]), "names n1 twice"],
          [a.isolate("b/n1"), "expected one of n1, n2, n3"],
          [a.cut({ from: "n1", to: "an" }), "expected one of n1, n2, n3, ann, b/n1"]
        ] as const)
          assert.include(yield* outcomeOf(fault), expected)
        yield* b.setLinks({ requestLoss: 1 }, { from: "n1", to: "a/n2" })
        assert.deepEqual([yield* relayTo("a/n2"), yield* relayTo("a/n1")], ["OutcomeUnknown", "ok"])
      })
  )

  it.effect("get no call from the finalizer of a node that was killed", () =>
    Effect.gen(function* () {
      const { b } = yield* startBoth()
      yield* Effect.andThen(b.kill("n1"), b.stop("n2"))
      const farewells = b.trace().filter((line) => line.includes(`>> a/n1 echo("farewell")`))
      assert.deepEqual(
        farewells.map((line) => line.trim().split(/ +/)[1]),
        ["b/n2"]
      )
    })
  )

  it.effect(
    "have one trace with faults, notes, logs, calls and commands, in the time of a counterexample",
    () =>
      Effect.gen(function* () {
        const { a, b } = yield* startBoth()
        const leader = yield* a.awaitLeader()
        yield* a.advance(1000)
        const recorder = yield* Linearizability.makeRecorder<Linearizability.KvInput, string>()
        yield* Effect.andThen(b.isolate("n3"), a.note("now it counts"))
        yield* a.node(leader).start(bytes("milk"))
        yield* b.node(yield* b.awaitLeader()).start(bytes(`{"op":"put"}`))
        const call = a.client("ann").connect(Relay, "b/n1").relay("a/n1")
        const asked = {
          client: 0,
          input: { op: "get", key: "k" } as const,
          output: String,
          didNotHappen: () => false
        }
        yield* a.drive(recorder.record(call, asked))

        assert.deepEqual(a.trace(), b.trace())
        const trace = a.trace().join("\n").replaceAll(/ +/g, " ")
        for (const expected of [
          / 1000.000 fault isolate b\/n3\n 1000.000 test now it counts\n/,
          / a\/n\d Leader .* Proposed entries=\[Add\(milk\)\]/,
          / a\/n\d Follower .* Applied index=2 term=1 kind=Command command=Add\(milk\)/,
          / b\/n\d Leader .* Proposed entries=\[{"op":"put"}\]/,
          / 1000.000 ann >> b\/n1 relay\("a\/n1"\)\n/,
          / 1001.000 b\/n1 relaying to a\/n1\n/,
          / 1004.000 ann << b\/n1 relay\("a\/n1"\) returns "hi"/
        ])
          assert.match(trace, expected)
        const { KvModel } = Linearizability
        const verdict = Linearizability.check(KvModel, yield* recorder.operations)
        assert.include(Linearizability.render(KvModel, verdict), "[1000.000, 1004.000 ms]")
      })
  )

  it.effect("end each other's waits with a failure, which names their seed", () =>
    Effect.gen(function* () {
      const test = Effect.gen(function* () {
        const { a, b } = yield* startBoth({ onCommand: () => Effect.die("broken") })
        yield* a.node(yield* a.awaitLeader()).start(bytes("x"))
        yield* b.until("never", () => false)
      })
      assert.match(yield* outcomeOf(test), /The app of a\/n\d has a fiber that died[^]*seed: both/)
      assert.strictEqual(yield* Clock.currentTimeMillis, 0)
    })
  )

  it.effect("need their own groupIds, and have one seed", () =>
    Effect.gen(function* () {
      const { a } = yield* startBoth()
      const nameless = yield* RaftTest.makeService(Layer.empty)
      const failToMake = (options: RaftTest.ServiceOptions) =>
        Effect.map(Effect.flip(RaftTest.makeService(Layer.empty, options)), ({ message }) => message)
      for (const options of [{ beside: a }, { beside: a, groupId: "b" }, { beside: nameless, groupId: "c" }])
        assert.match(yield* failToMake(options), /^groupId: .* each need their own/)
      assert.match(yield* failToMake({ beside: a, groupId: "c", seed: "2" }), /^seed: .*"both"; leave it out/)
    })
  )
})

describe("compareSnapshots", () => {
  const run = (snapshotAt: NonNullable<Options["snapshotAt"]>, checks: RaftTest.ServiceChecks) =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.makeService(layer({ snapshotAt }), checks)
      const leader = cluster.node(yield* cluster.awaitLeader())
      for (const added of ["a", "b"]) yield* leader.start(bytes(added))
      yield* cluster.advance("1 second")
    }).pipe(outcomeOf)
  const inOrderOf = (nodeId: string, texts: ReadonlyArray<string>) =>
    nodeId === "n3" ? texts.toReversed() : texts
  const decode = (snapshot: Uint8Array): unknown => JSON.parse(text(snapshot))

  it.effect("finds a node that iterates in a different order, and names the place", () =>
    Effect.gen(function* () {
      const snapshotAt = (_: number, nodeId: string, texts: ReadonlyArray<string>) =>
        JSON.stringify({ owners: inOrderOf(nodeId, texts) })
      assert.strictEqual(yield* run(snapshotAt, {}), "passes")
      assert.match(
        yield* run(snapshotAt, { compareSnapshots: true }),
        /snapshot at index 3 differs .* byte 12 is/
      )
      assert.match(yield* run(snapshotAt, { compareSnapshots: decode }), /state.owners\[0\] is "[ab]" here/)
    })
  )

  it.effect("with a decoder accepts equal states with different bytes", () =>
    Effect.gen(function* () {
      const snapshotAt = (_: number, nodeId: string, texts: ReadonlyArray<string>) =>
        JSON.stringify(Object.fromEntries(inOrderOf(nodeId, texts).map((key) => [key, 1])))
      assert.strictEqual(yield* run(snapshotAt, { compareSnapshots: decode }), "passes")
    })
  )

  it.effect("fails a test in which it had nothing to compare", () =>
    Effect.gen(function* () {
      const snapshotAt = (index: number, nodeId: string) => (nodeId === `n${index}` ? "{}" : undefined)
      assert.include(yield* run(snapshotAt, { compareSnapshots: true }), "had nothing to compare")
    })
  )
})
