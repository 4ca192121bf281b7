/**
 * The requirements for every `RaftTransport`, as named effects for any test runner.
 *
 * The main requirements are that a message arrives unchanged or not at all, that messages on a working link
 * arrive in order, that messages from other clusters do not arrive, and that `send` never waits.
 *
 * The cases use only the `RaftTransport` interface. They wait for events, and never for a fixed time. So if a
 * message never arrives, the case ends with the timeout of your test runner.
 *
 * ```ts
 * for (const { name, run } of RaftTransportContract.cases(myNetwork)) it.live(name, () => run)
 * ```
 *
 * @since 0.1.0
 */
import * as Arbitrary from "effect/Arbitrary"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { EndpointOptions, TransportError } from "@effect-raft/core/RaftTransport"
import { ClusterName, GroupId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import { raftMessage } from "./internal/contracts/RaftMessageArbitrary.ts"
import {
  a,
  addresses,
  append,
  b,
  c,
  connect,
  d,
  expect,
  expectSame,
  isProbe,
  numbered,
  open,
  pair,
  probe,
  send,
  type Sites
} from "./internal/contracts/TransportContractNode.ts"
import type { Case, ContractViolation } from "./Contract.ts"

export type { Site } from "./internal/contracts/TransportContractNode.ts"

/**
 * Creates a new network, and returns an effect that adds a site to that network each time it runs. A site is
 * what one node needs: a transport, and the address at which its peers reach it.
 *
 * @since 0.1.0
 * @category models
 */
export type Network = Effect.Effect<Sites, TransportError, Scope.Scope>

/**
 * All cases, each on a new network.
 *
 * @since 0.1.0
 * @category functions
 */
export const cases = (network: Network): ReadonlyArray<Case<TransportError>> =>
  requirements.map(({ name, test }) => ({
    name,
    run: network.pipe(Effect.flatMap(test), Effect.scoped)
  }))

interface Requirement {
  readonly name: string
  readonly test: (newSite: Sites) => Effect.Effect<void, ContractViolation | TransportError, Scope.Scope>
}

/**
 * The cases are written with the helpers of `TransportContractNode`:
 *
 * - `a` to `d` are node ids. `open(site, id, peers)` opens a node, and `pair` opens and connects `a` and `b`.
 * - A _probe_ is a message that only tests whether a link works. `connect` sends probes until they arrive in
 *   both directions. A node's `receive` and `waiting` ignore them, but its `hasReceivedFrom` counts them.
 * - `node.send` is the transport's own method, which returns whether it has accepted the message. The
 *   function `send` repeats it until the message is accepted.
 * - `numbered(n)` is a small message, and `append(n, size)` one with a payload of `size` bytes. Both differ
 *   for each `n`.
 */
const requirements: ReadonlyArray<Requirement> = [
  {
    name: "a message of any kind arrives unchanged",
    test: Effect.fnUntraced(function* (newSite) {
      const { a: nodeA, b: nodeB } = yield* pair(newSite)
      const messages = yield* Effect.orDie(Arbitrary.sampleEffect(raftMessage, { count: 300, seed: 7 }))
      // Skip any message that looks like a probe, because `receive` would never return it.
      for (const message of messages.filter((message) => !isProbe(message))) {
        yield* send(nodeA, b, message)
        yield* expectSame(yield* nodeB.receive(a), message)
      }
    })
  },
  {
    name: "all messages on a link arrive, in order",
    test: Effect.fnUntraced(function* (newSite) {
      const { a: nodeA, b: nodeB } = yield* pair(newSite)
      const messageCount = 3000
      for (let round = 0; round < messageCount; round++) {
        yield* send(nodeA, b, numbered(round))
        yield* send(nodeB, a, numbered(round))
      }
      for (let round = 0; round < messageCount; round++) {
        yield* expectSame(yield* nodeB.receive(a), numbered(round))
        yield* expectSame(yield* nodeA.receive(b), numbered(round))
      }
    })
  },
  {
    name: "received bytes are not overwritten",
    test: Effect.fnUntraced(function* (newSite) {
      const { a: nodeA, b: nodeB } = yield* pair(newSite)
      // A transport that reuses its read buffer would corrupt earlier messages, so compare them only after
      // all have arrived. The prime factor scatters their sizes between 0 and 5000 bytes.
      const messageCount = 400
      const sizeOf = (round: number) => (round * 7919) % 5000
      const received: Array<RaftMessage> = []
      for (let round = 0; round < messageCount; round++) yield* send(nodeA, b, append(round, sizeOf(round)))
      for (let round = 0; round < messageCount; round++) received.push(yield* nodeB.receive(a))
      for (const [round, message] of received.entries())
        yield* expectSame(message, append(round, sizeOf(round)))
    })
  },
  {
    name: "a two-megabyte message arrives, and so do small ones after it",
    test: Effect.fnUntraced(function* (newSite) {
      const { a: nodeA, b: nodeB } = yield* pair(newSite)
      const large = append(1, 2 * 1024 * 1024)
      yield* send(nodeA, b, large)
      yield* send(nodeA, b, numbered(2))
      yield* expectSame(yield* nodeB.receive(a), large)
      yield* expectSame(yield* nodeB.receive(a), numbered(2))
    })
  },
  {
    name: "nothing is sent to a node that is not a peer, or to the sender itself",
    test: Effect.fnUntraced(function* (newSite) {
      const { a: nodeA } = yield* pair(newSite)
      yield* expect(!nodeA.send(c, numbered(1)), "a message to an unknown node was accepted")
      yield* expect(!nodeA.send(a, numbered(1)), "a message to the sender itself was accepted")
      yield* expect(nodeA.waiting() === 0, "a message to the sender itself arrived")
    })
  },
  {
    name: "an added peer is reached, a removed one is not",
    test: Effect.fnUntraced(function* (newSite) {
      const { a: nodeA, b: nodeB, peers } = yield* pair(newSite)
      const sites = { ...peers, c: yield* newSite }
      const nodeC = yield* open(sites.c, c, sites)
      // Node a replaces its peer b with c. Node b drops a too, because a node may answer one that connects to
      // it.
      yield* nodeA.setPeers(addresses({ a: sites.a, c: sites.c }))
      yield* nodeB.setPeers(new Map())
      yield* connect(nodeA, nodeC)
      yield* expect(!nodeA.send(b, numbered(1)), "a message to a removed peer was accepted")
      yield* send(nodeA, c, numbered(2))
      yield* expectSame(yield* nodeC.receive(a), numbered(2))
      yield* expect(nodeB.waiting() === 0, "a message to a removed peer arrived")
    })
  },
  {
    name: "a peer without this node in its configuration is reached and can answer",
    test: Effect.fnUntraced(function* (newSite) {
      const sites = { a: yield* newSite, b: yield* newSite }
      const nodeA = yield* open(sites.a, a, sites, { attributes: { zone: "1" } })
      // Node b has no peers, like a new node that waits to be added to a cluster.
      const nodeB = yield* open(sites.b, b, {})
      yield* connect(nodeA, nodeB)
      yield* expect(nodeB.attributesOf(a)["zone"] === "1", "b did not receive the attributes of a")
      yield* send(nodeA, b, numbered(1))
      yield* expectSame(yield* nodeB.receive(a), numbered(1))
      yield* send(nodeB, a, numbered(2))
      yield* expectSame(yield* nodeA.receive(b), numbered(2))
    })
  },
  {
    name: "a closed node sends and receives nothing, and its peers are notified",
    test: Effect.fnUntraced(function* (newSite) {
      const { a: nodeA, b: nodeB } = yield* pair(newSite)
      yield* nodeA.close
      yield* nodeB.loses(a)
      yield* expect(!nodeA.send(b, numbered(1)), "a closed node could send")
      nodeB.send(a, numbered(2))
      yield* expect(
        nodeA.waiting() === 0 && nodeB.waiting() === 0,
        "a closed node sent or received a message"
      )
    })
  },
  {
    name: "peers are notified of their connection, even after one of them has closed and reopened",
    test: Effect.fnUntraced(function* (newSite) {
      const { a: nodeA, b: nodeB, peers } = yield* pair(newSite)
      yield* Effect.all([nodeA.finds(b), nodeB.finds(a)])
      yield* nodeB.close
      const reopenedB = yield* open(peers.b, b, peers)
      yield* Effect.all([nodeA.finds(b), reopenedB.finds(a)])
    })
  },
  {
    name: "a peer that has closed and reopened is reached again",
    test: Effect.fnUntraced(function* (newSite) {
      const { a: nodeA, b: nodeB, peers } = yield* pair(newSite)
      yield* nodeB.close
      yield* nodeA.loses(b)
      const reopenedB = yield* open(peers.b, b, peers)
      // Messages may be lost until a has reconnected, so send probes until one arrives.
      yield* Effect.repeat(
        Effect.suspend(() => Effect.as(Effect.yieldNow, nodeA.send(b, probe))),
        { until: () => reopenedB.hasReceivedFrom(a) }
      )
      yield* send(nodeA, b, numbered(1))
      yield* expectSame(yield* reopenedB.receive(a), numbered(1))
      yield* send(reopenedB, a, numbered(2))
      yield* expectSame(yield* nodeA.receive(b), numbered(2))
    })
  },
  {
    name: "peers receive each other's attributes",
    test: Effect.fnUntraced(function* (newSite) {
      const sites = { a: yield* newSite, b: yield* newSite }
      const nodeA = yield* open(sites.a, a, sites, {
        attributes: { http: "http://127.0.0.1:8001/", zone: "é" }
      })
      const nodeB = yield* open(sites.b, b, sites)
      yield* expect(Object.keys(nodeA.attributesOf(c)).length === 0, "an unknown node has attributes")
      yield* connect(nodeA, nodeB)
      const { http, zone } = nodeB.attributesOf(a)
      yield* expect(
        http === "http://127.0.0.1:8001/" && zone === "é",
        "b did not receive the attributes of a"
      )
      yield* expect(Object.keys(nodeA.attributesOf(b)).length === 0, "b has attributes that it did not set")
    })
  },
  {
    // An _introduction_ is what a node tells a peer about itself when they connect. Bootstrap members learn
    // each other's identity from introductions, so without them no cluster is ever created.
    name: "peers receive each other's introductions before any message, and again after reintroduce",
    test: Effect.fnUntraced(function* (newSite) {
      const { a: nodeA, b: nodeB } = yield* pair(newSite)
      // The introduction of a test node ends with the number of times that it has been changed.
      for (const [from, to] of [
        [nodeA, nodeB],
        [nodeB, nodeA]
      ] as const) {
        yield* expect(
          to.introductionOf(from.id) === `${from.id} to ${to.id}, number 0`,
          `${to.id} got a message from ${from.id}, but onIntroduced did not get what its introduce had returned`
        )
        yield* from.changeIntroduction
        yield* send(from, to.id, numbered(1))
        yield* to.receive(from.id)
        yield* expect(
          to.introductionOf(from.id) === `${from.id} to ${to.id}, number 1`,
          `${to.id} got a message that ${from.id} sent after reintroduce, but not the new introduction`
        )
      }
    })
  },
  {
    name: "no message arrives from a peer whose introduction is refused",
    test: Effect.fnUntraced(function* (newSite) {
      const sites = { a: yield* newSite, b: yield* newSite, c: yield* newSite }
      const nodeA = yield* open(sites.a, a, sites)
      const nodeB = yield* open(sites.b, b, sites, { refuses: a })
      const sendProbe = Effect.suspend(() => Effect.as(Effect.yieldNow, nodeA.send(b, probe)))
      yield* Effect.forkScoped(Effect.forever(sendProbe))
      // Wait until a has reached b, with its introduction or, wrongly, with a probe.
      while (nodeB.introductionOf(a) === undefined && !nodeB.hasReceivedFrom(a)) yield* Effect.yieldNow
      // Give a probe the time to get through, without waiting for a fixed time: connecting a third node takes
      // longer than a message on the refused connection would.
      const nodeC = yield* open(sites.c, c, sites)
      yield* connect(nodeB, nodeC)
      yield* expect(
        !nodeB.hasReceivedFrom(a),
        "a message arrived although onIntroduced had returned a refusal"
      )
    })
  },
  {
    name: "the address of a site is valid",
    test: Effect.fnUntraced(function* (newSite) {
      const { a: nodeA, peers } = yield* pair(newSite)
      const problem = nodeA.validateAddress(peers.b.address)
      yield* expect(problem === undefined, `validateAddress refuses "${peers.b.address}": ${problem}`)
    })
  },
  {
    name: "nodes of another cluster or group are not reached",
    test: Effect.fnUntraced(function* (newSite) {
      const foreignOptions: ReadonlyArray<Partial<EndpointOptions>> = [
        { clusterName: ClusterName.make("other") },
        { groupId: GroupId.make("other") }
      ]
      for (const options of foreignOptions) {
        const sites = { a: yield* newSite, b: yield* newSite, c: yield* newSite }
        const nodeA = yield* open(sites.a, a, sites)
        const foreign = yield* open(sites.b, b, sites, options)
        const nodeC = yield* open(sites.c, c, sites)
        nodeA.send(b, numbered(1))
        foreign.send(a, numbered(1))
        // Connecting a third node gives those two messages the time to arrive, if the transport lets them.
        yield* connect(nodeA, nodeC)
        yield* expect(
          !foreign.hasReceivedFrom(a) && !nodeA.hasReceivedFrom(b),
          "a message reached another cluster or group"
        )
        yield* Effect.forEach([nodeA, foreign, nodeC], (node) => node.close, { discard: true })
      }
    })
  },
  {
    name: "sending many messages to an unreachable peer neither blocks nor delays the others",
    test: Effect.fnUntraced(function* (newSite) {
      // No node is ever opened at the site of c.
      const sites = { a: yield* newSite, b: yield* newSite, c: yield* newSite, d: yield* newSite }
      const nodeA = yield* open(sites.a, a, { b: sites.b, c: sites.c })
      const nodeB = yield* open(sites.b, b, { a: sites.a, d: sites.d })
      const nodeD = yield* open(sites.d, d, { b: sites.b })
      yield* connect(nodeA, nodeB)
      yield* connect(nodeB, nodeD)
      // Once this message has arrived, no probe is left in the queue from a to b.
      yield* send(nodeA, b, numbered(0))
      yield* expectSame(yield* nodeB.receive(a), numbered(0))

      // These 20 MB for c must not take up the room of messages for b.
      const message = append(0, 1000)
      for (let sent = 0; sent < 20_000; sent++) nodeA.send(c, message)
      yield* expect(
        nodeA.send(b, numbered(1)),
        "the messages for an unreachable peer left no room for one to another peer"
      )

      // Nor may the message for b wait behind them. A limit in milliseconds would depend on the speed of the
      // host, so we count how many messages can travel from b to d in the meantime, one after the other.
      const maxTrips = 1000
      for (let trip = 0; trip < maxTrips && nodeB.waiting() === 0; trip++) {
        yield* send(nodeB, d, numbered(trip))
        yield* nodeD.receive(b)
      }
      yield* expect(
        nodeB.waiting() > 0,
        `a message waited behind those for an unreachable peer, while ${maxTrips} messages crossed another link`
      )
      yield* expectSame(yield* nodeB.receive(a), numbered(1))
    })
  }
]
