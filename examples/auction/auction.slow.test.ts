/**
 * Upgrades the auction house one node at a time. "The switch" is the moment when the cluster moves from
 * version 0 (`AuctionsV0`) to version 1 (`Auctions`), after every node has got the new release.
 */
import { RaftNode } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Context, Duration, Effect, Layer, Option } from "effect"
import { TestClock } from "effect/testing"
import { Auctions, Banned } from "./Auctions.ts"
import { AuctionsAlone } from "./AuctionsAlone.ts"
import { AuctionsV0 } from "./AuctionsV0.ts"
import { Bid, LotId, TooLow } from "./domain.ts"

const id = LotId.make("vase")
const lot = { id, title: "A vase", runsFor: Duration.minutes(1) }
const bid = (user: string, amount: number) => ({ id, bid: new Bid({ user, amount }) })

// With `maxMachineVersion: 0`, the nodes get the new release, but the switch never happens.
it.effect.each([{}, { maxMachineVersion: 0 }])(
  "at every step of the rollout, every node takes good bids and refuses low ones, with %j",
  (config) =>
    Effect.gen(function* () {
      // The empty `app` lets `cluster.app` return each node's own `Auctions` service.
      const cluster = yield* RaftTest.make(Auctions, { startWith: AuctionsV0, config, app: Layer.empty })
      yield* cluster.client(Auctions).Open(lot)
      let best = 0
      for (const upgraded of cluster.nodeIds) {
        yield* cluster.deploy(upgraded, Auctions)
        yield* cluster.awaitLeader()
        // The application in each node has the release of that node. Remote clients may have either.
        const callers = cluster.nodeIds.flatMap((nodeId) => [
          Context.get(cluster.app(nodeId), Auctions),
          cluster.remote(AuctionsV0, nodeId),
          cluster.remote(Auctions, nodeId)
        ])
        for (const caller of callers) {
          best += 1
          yield* cluster.drive(caller.Bid(bid("ann", best)))
          const refusal = yield* cluster.drive(Effect.flip(caller.Bid(bid("bob", best))))
          assert.deepStrictEqual(refusal, new TooLow({ atLeast: best + 1 }))
        }
      }

      // Give the cluster time to switch, if it may.
      yield* cluster.advance("2 seconds")
      const { machines } = yield* cluster.node("n1").status
      assert.strictEqual(machines[0]!.version, config.maxMachineVersion ?? 1)
    })
)

it.effect("a bid that is retried after the switch gets its original reply, in old and new clients", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Auctions, { startWith: AuctionsV0 })
    const sameKey = { idempotencyKey: "0b9e4c1e-6f0a-4c5d-9a57-3f1f6a1b2c3d" }
    const auctions = cluster.client(Auctions)
    yield* auctions.Open(lot)
    yield* auctions.Bid(bid("ann", 5))
    yield* Effect.flip(cluster.remote(AuctionsV0, "n1").Bid(bid("bob", 1), sameKey))

    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, Auctions)
    yield* auctions.Ban({ user: "bob" })

    // A retry gets the stored `TooLow`. Only a new bid finds that Bob is banned.
    for (const client of [cluster.remote(AuctionsV0, "n1"), cluster.remote(Auctions, "n1")])
      assert.deepStrictEqual(
        yield* Effect.flip(client.Bid(bid("bob", 1), sameKey)),
        new TooLow({ atLeast: 6 })
      )
    assert.instanceOf(yield* Effect.flip(auctions.Bid(bid("bob", 9))), Banned)
  })
)

it.effect("nodes with and without the old class have the same state after every command", () =>
  Effect.gen(function* () {
    const config = { consistencyCheckInterval: "1 second" } as const
    const cluster = yield* RaftTest.make(Auctions, { startWith: AuctionsV0, config })
    const auctions = cluster.client(Auctions)
    yield* auctions.Open({ ...lot, runsFor: Duration.seconds(15) })
    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, Auctions)
    yield* auctions.Ban({ user: "bob" })
    // Let the nodes take their snapshots of version 1, without which `AuctionsAlone` can't start.
    yield* cluster.advance("2 seconds")
    yield* cluster.deploy("n1", AuctionsAlone)

    // Run every command. The test cluster fails if two nodes differ in a state or a reply.
    yield* auctions.Ban({ user: "mallory" })
    yield* auctions.Open({ ...lot, id: LotId.make("lamp") })
    yield* auctions.Bid(bid("ann", 5))
    assert.instanceOf(yield* Effect.flip(auctions.Bid(bid("eve", 5))), TooLow)
    assert.instanceOf(yield* Effect.flip(auctions.Bid(bid("bob", 9))), Banned)
    // The vase's timer runs `Close`.
    yield* cluster.advance("15 seconds")
    assert.deepStrictEqual(yield* auctions.NextSale(), Option.some({ lot: id, user: "ann", amount: 5 }))
    yield* auctions.Announced({ id })
    yield* cluster.advance("2 seconds")
    for (const nodeId of cluster.nodeIds)
      assert.deepInclude(yield* cluster.remote(Auctions, nodeId).state(), {
        unannounced: [],
        banned: ["bob", "mallory"]
      })
  })
)

// The cast gives both classes one type. The test calls only methods that both have.
it.effect.each([AuctionsV0, AuctionsAlone as unknown as typeof AuctionsV0])(
  "a bid after the end is refused, although the timer is late (%#)",
  (machine) =>
    Effect.gen(function* () {
      const auctions = yield* machine
      yield* auctions.Open(lot)
      // Keep the timer from closing the lot, as an outage would.
      yield* RaftNode.RaftNode.use((node) => node.pauseSchedule())
      yield* TestClock.adjust("1 hour")
      assert.strictEqual((yield* auctions.Get({ id })).status, "open")

      const refusal = yield* Effect.flip(auctions.Bid(bid("ann", 5)))
      assert.strictEqual(refusal._tag, "LotClosed")
    }).pipe(Effect.provide(machine.layerMemory))
)
