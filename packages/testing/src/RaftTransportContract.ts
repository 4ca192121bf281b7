/**
 * The requirements for every `RaftTransport`, as named effects for any test runner.
 *
 * A message arrives unchanged or not at all, messages on a working link arrive in order, messages from other
 * clusters do not arrive, and `send` never waits. The cases use only the port, and wait for events, never for
 * a fixed time. So if a message never arrives, the case ends with the timeout of your test runner.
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
 * Creates a new network, and returns an effect that creates one site on it per node.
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
  readonly test: (site: Sites) => Effect.Effect<void, ContractViolation | TransportError, Scope.Scope>
}

// --- requirements --------------------------------------------------------------------------------------

const requirements: ReadonlyArray<Requirement> = [
  {
    name: "a message of any kind arrives unchanged",
    test: Effect.fnUntraced(function* (site) {
      const { a: one, b: other } = yield* pair(site)
      const messages = yield* Effect.orDie(Arbitrary.sampleEffect(raftMessage, { count: 300, seed: 7 }))
      for (const message of messages.filter((message) => !isProbe(message))) {
        yield* send(one, b, message)
        yield* expectSame(yield* other.receive(a), message)
      }
    })
  },
  {
    name: "all messages on a link arrive, in order",
    test: Effect.fnUntraced(function* (site) {
      const { a: one, b: other } = yield* pair(site)
      for (let round = 0; round < 3000; round++) {
        yield* send(one, b, numbered(round))
        yield* send(other, a, numbered(round))
      }
      for (let round = 0; round < 3000; round++) {
        yield* expectSame(yield* other.receive(a), numbered(round))
        yield* expectSame(yield* one.receive(b), numbered(round))
      }
    })
  },
  {
    name: "received bytes are not overwritten",
    test: Effect.fnUntraced(function* (site) {
      const { a: one, b: other } = yield* pair(site)
      const sizeOf = (round: number) => (round * 7919) % 5000
      const received: Array<RaftMessage> = []
      for (let round = 0; round < 400; round++) yield* send(one, b, append(round, sizeOf(round)))
      for (let round = 0; round < 400; round++) received.push(yield* other.receive(a))
      for (const [round, message] of received.entries())
        yield* expectSame(message, append(round, sizeOf(round)))
    })
  },
  {
    name: "a two-megabyte message arrives, and so do small ones after it",
    test: Effect.fnUntraced(function* (site) {
      const { a: one, b: other } = yield* pair(site)
      const large = append(1, 2 * 1024 * 1024)
      yield* send(one, b, large)
      yield* send(one, b, numbered(2))
      yield* expectSame(yield* other.receive(a), large)
      yield* expectSame(yield* other.receive(a), numbered(2))
    })
  },
  {
    name: "nothing is sent to a node that is not a peer, or to the sender itself",
    test: Effect.fnUntraced(function* (site) {
      const { a: one } = yield* pair(site)
      yield* expect(!one.send(c, numbered(1)), "a message to an unknown node was accepted")
      yield* expect(!one.send(a, numbered(1)), "a message to the sender itself was accepted")
      yield* expect(one.waiting() === 0, "a message to the sender itself arrived")
    })
  },
  {
    name: "an added peer is reached, a removed one is not",
    test: Effect.fnUntraced(function* (site) {
      const { a: one, b: other, peers } = yield* pair(site)
      const sites = { ...peers, c: yield* site }
      const third = yield* open(sites.c, c, sites)
      yield* one.setPeers(addresses({ a: sites.a, c: sites.c }))
      yield* other.setPeers(new Map())
      yield* connect(one, third)
      yield* expect(!one.send(b, numbered(1)), "a message to a removed peer was accepted")
      yield* send(one, c, numbered(2))
      yield* expectSame(yield* third.receive(a), numbered(2))
      yield* expect(other.waiting() === 0, "a message to a removed peer arrived")
    })
  },
  {
    name: "a peer without this node in its configuration is reached and can answer",
    test: Effect.fnUntraced(function* (site) {
      const sites = { a: yield* site, b: yield* site }
      const one = yield* open(sites.a, a, sites, { attributes: { zone: "1" } })
      const other = yield* open(sites.b, b, {})
      yield* connect(one, other)
      yield* expect(other.attributesOf(a)["zone"] === "1", "b did not receive the attributes of a")
      yield* send(one, b, numbered(1))
      yield* expectSame(yield* other.receive(a), numbered(1))
      yield* send(other, a, numbered(2))
      yield* expectSame(yield* one.receive(b), numbered(2))
    })
  },
  {
    name: "a closed node sends and receives nothing, and its peers are notified",
    test: Effect.fnUntraced(function* (site) {
      const { a: one, b: other } = yield* pair(site)
      yield* one.close
      yield* other.loses(a)
      yield* expect(!one.send(b, numbered(1)), "a closed node could send")
      other.send(a, numbered(2))
      yield* expect(one.waiting() === 0 && other.waiting() === 0, "a closed node sent or received a message")
    })
  },
  {
    name: "peers are notified of their connection, even after one of them has closed and reopened",
    test: Effect.fnUntraced(function* (site) {
      const { a: one, b: other, peers } = yield* pair(site)
      yield* Effect.all([one.finds(b), other.finds(a)])
      yield* other.close
      const again = yield* open(peers.b, b, peers)
      yield* Effect.all([one.finds(b), again.finds(a)])
    })
  },
  {
    name: "a peer that has closed and reopened is reached again",
    test: Effect.fnUntraced(function* (site) {
      const { a: one, b: other, peers } = yield* pair(site)
      yield* other.close
      yield* one.loses(b)
      const again = yield* open(peers.b, b, peers)
      yield* Effect.repeat(
        Effect.suspend(() => Effect.as(Effect.yieldNow, one.send(b, probe))),
        { until: () => again.hasReceivedFrom(a) }
      )
      yield* send(one, b, numbered(1))
      yield* expectSame(yield* again.receive(a), numbered(1))
      yield* send(again, a, numbered(2))
      yield* expectSame(yield* one.receive(b), numbered(2))
    })
  },
  {
    name: "peers receive each other's attributes",
    test: Effect.fnUntraced(function* (site) {
      const sites = { a: yield* site, b: yield* site }
      const one = yield* open(sites.a, a, sites, {
        attributes: { http: "http://127.0.0.1:8001/", zone: "é" }
      })
      const other = yield* open(sites.b, b, sites)
      yield* expect(Object.keys(one.attributesOf(c)).length === 0, "an unknown node has attributes")
      yield* connect(one, other)
      const { http, zone } = other.attributesOf(a)
      yield* expect(
        http === "http://127.0.0.1:8001/" && zone === "é",
        "b did not receive the attributes of a"
      )
      yield* expect(Object.keys(one.attributesOf(b)).length === 0, "b has attributes that it did not set")
    })
  },
  {
    // Bootstrap members learn each other's identity from introductions, so without them no cluster is ever
    // created.
    name: "peers receive each other's introductions before any message, and again after reintroduce",
    test: Effect.fnUntraced(function* (site) {
      const { a: one, b: other } = yield* pair(site)
      for (const [from, to] of [
        [one, other],
        [other, one]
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
    test: Effect.fnUntraced(function* (site) {
      const sites = { a: yield* site, b: yield* site, c: yield* site }
      const refused = yield* open(sites.a, a, sites)
      const other = yield* open(sites.b, b, sites, { refuses: a })
      const knock = Effect.suspend(() => Effect.as(Effect.yieldNow, refused.send(b, probe)))
      yield* Effect.forkScoped(Effect.forever(knock))
      while (other.introductionOf(a) === undefined && !other.hasReceivedFrom(a)) yield* Effect.yieldNow
      // A new connection takes longer than a message on the refused one would.
      yield* connect(other, yield* open(sites.c, c, sites))
      yield* expect(
        !other.hasReceivedFrom(a),
        "a message arrived although onIntroduced had returned a refusal"
      )
    })
  },
  {
    name: "the address of a site is valid",
    test: Effect.fnUntraced(function* (site) {
      const { a: one, peers } = yield* pair(site)
      const problem = one.validateAddress(peers.b.address)
      yield* expect(problem === undefined, `validateAddress refuses "${peers.b.address}": ${problem}`)
    })
  },
  {
    name: "nodes of another cluster or group are not reached",
    test: Effect.fnUntraced(function* (site) {
      const elsewhere: ReadonlyArray<Partial<EndpointOptions>> = [
        { clusterName: ClusterName.make("other") },
        { groupId: GroupId.make("other") }
      ]
      for (const options of elsewhere) {
        const sites = { a: yield* site, b: yield* site, c: yield* site }
        const one = yield* open(sites.a, a, sites)
        const foreign = yield* open(sites.b, b, sites, options)
        const third = yield* open(sites.c, c, sites)
        one.send(b, numbered(1))
        foreign.send(a, numbered(1))
        yield* connect(one, third)
        yield* expect(
          !foreign.hasReceivedFrom(a) && !one.hasReceivedFrom(b),
          "a message reached another cluster or group"
        )
        yield* Effect.forEach([one, foreign, third], (node) => node.close, { discard: true })
      }
    })
  },
  {
    name: "sending many messages to an unreachable peer neither blocks nor delays the others",
    test: Effect.fnUntraced(function* (site) {
      const { a: one, b: other, peers } = yield* pair(site)
      yield* one.setPeers(addresses({ ...peers, c: yield* site }))
      const message = append(0, 1000)
      for (let sent = 0; sent < 20_000; sent++) one.send(c, message)
      yield* send(one, b, numbered(1))
      yield* expectSame(yield* other.receive(a), numbered(1))
    })
  }
]
