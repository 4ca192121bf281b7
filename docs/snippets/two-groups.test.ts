import { Raft } from "@effect-raft/core/Raft"
import type { RaftError } from "@effect-raft/core/RaftError"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Context, Effect, Layer, Queue } from "effect"

/** The service under test. It runs on every node of both groups. */
class Inbox extends Context.Service<
  Inbox,
  {
    /** Proposes the text as a command to this node's group. */
    readonly deliver: (text: string) => Effect.Effect<void, RaftError>
    /** Calls `deliver` on the node at `address`, such as "west/n1". */
    readonly forward: (address: string, text: string) => Effect.Effect<void, RaftError>
  }
>()("app/Inbox") {}

/** How the service reaches a node of another group. In production this makes HTTP requests. */
class Peers extends Context.Service<Peers, (address: string) => Inbox["Service"]>()("app/Peers") {}

const layerInbox = Layer.effect(
  Inbox,
  Effect.gen(function* () {
    const raft = yield* Raft
    const peerAt = yield* Peers
    // This service has no state, so its apply loop discards the committed commands.
    yield* Effect.forkScoped(Effect.forever(Queue.take(raft.applyCh)))
    return {
      deliver: (text) => Effect.asVoid(raft.start(new TextEncoder().encode(text))),
      forward: (address, text) =>
        Effect.andThen(Effect.log("forwarding", text), peerAt(address).deliver(text))
    }
  })
)

const simulatedPeers = Layer.effect(
  Peers,
  RaftTest.Network.useSync((network) => (address: string) => network.connect(Inbox, address))
)
const service = Layer.provide(layerInbox, simulatedPeers)

it.effect("a message between groups may arrive although its sender gets an error", () =>
  Effect.gen(function* () {
    const east = yield* RaftTest.makeService(service, { groupId: "east", seed: "7" })
    const west = yield* RaftTest.makeService(service, { groupId: "west", beside: east })
    const westLeader = yield* west.awaitLeader()

    yield* west.cut({ from: westLeader, to: "east/n1" })
    yield* west.note("only the reply is cut off")
    const sender = east.client("ann").connect(Inbox, "east/n1")
    const forwardToWest = sender.forward(`west/${westLeader}`, "hello")
    const error = yield* east.drive(Effect.flip(forwardToWest))

    // The sender can't tell what has happened, but the shared trace shows that west has applied the message.
    assert.strictEqual(error.outcome, "unknown")
    assert.match(east.trace().join("\n"), /west\/n\d .* Applied .* command=hello/)
  })
)
