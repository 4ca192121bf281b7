/**
 * Tests of the two transports in memory. `MemoryTransport` hands each message straight to its receiver.
 * `MemoryNetwork` is the simulated network of test clusters, which can also delay, lose and duplicate
 * messages. A _link_ is one direction between two nodes.
 *
 * Both must pass the _contract_, the suite of tests for every `RaftTransport`. Some tests break a transport
 * on purpose, to show that the contract notices. Two of them concern _introductions_: the texts that two
 * nodes exchange when they connect, and on which either may refuse the other.
 *
 * No Raft node runs here. The tests open bare endpoints that record what they receive, and move a
 * `TestClock`. They use the term of a message as its serial number.
 */
import { storeIdOf } from "@effect-raft/scripted/Build"
import type { RaftTransport } from "@effect-raft/core/RaftTransport"
import * as MemoryTransport from "@effect-raft/core/internal/raft/memory/MemoryTransport"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import * as RaftTransportContract from "../../src/RaftTransportContract.ts"
import * as LinkFaults from "../../src/internal/network/LinkFaults.ts"
import * as MemoryNetwork from "../../src/internal/network/MemoryNetwork.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")
const allNodes = [n1, n2, n3]

/** A link has separate settings for requests and replies. Apart from the term, the fields are fillers. */
const request = (term: number): RaftMessage => ({
  _tag: "RequestVote",
  candidateStoreId: storeIdOf("n9"),
  term: Term.make(term),
  wallMillis: 0,
  lastLogIndex: LogIndex.make(0),
  lastLogTerm: Term.make(0),
  leadershipTransfer: false
})

const reply = (term: number): RaftMessage => ({
  _tag: "RequestVoteReply",
  candidateStoreId: storeIdOf("n9"),
  voterStoreId: storeIdOf("n8"),
  term: Term.make(term),
  granted: true
})

const messageOfSize = (kibibytes: number): RaftMessage => ({
  _tag: "ApplicationMessage",
  term: Term.make(1),
  payload: new Uint8Array(kibibytes * 1024)
})

/** The bandwidth at which a kibibyte takes one millisecond. */
const kibibytePerMillisecond = 1024 * 1000

/**
 * Opens the endpoint of a node, and adds three lists that grow with what the transport tells it:
 *
 * - `received` has each message as `sender:term`, such as "n1:2".
 * - `parts` has the sender of each reported _part_, which is 32 KiB of a message that is still arriving.
 * - `lostPeers` has the peers whose connection was reported as lost.
 */
const open = Effect.fnUntraced(function* (transport: RaftTransport["Service"], nodeId: NodeId) {
  const received: Array<string> = []
  const parts: Array<NodeId> = []
  const lostPeers: Array<NodeId> = []
  const endpoint = yield* transport.open({
    clusterName: ClusterName.make("test"),
    groupId: defaultGroup,
    nodeId,
    peers: new Map(allNodes.map((peer) => [peer, ""])),
    handler: {
      onMessage: (from, message) => received.push(`${from}:${message.term}`),
      onReceiving: (from) => parts.push(from),
      onPeerLost: (peer) => lostPeers.push(peer)
    }
  })
  return { ...endpoint, received, parts, lostPeers }
})

const openAll = (transport: RaftTransport["Service"]) =>
  Effect.all([open(transport, n1), open(transport, n2), open(transport, n3)])

/**
 * Makes a function that sends a new request from every node to every node, and returns the links on which it
 * has arrived, such as "n1>n2". They are sorted by receiver, and then by sender.
 */
const makeLinkProbe = (nodes: Effect.Success<ReturnType<typeof openAll>>) => {
  let term = 0
  return () => {
    term += 1
    for (const sender of nodes) {
      for (const to of allNodes) sender.send(to, request(term))
    }
    const working: Array<string> = []
    for (const [index, receiver] of nodes.entries()) {
      for (const message of receiver.received) {
        const [from, messageTerm] = message.split(":")
        if (Number(messageTerm) === term) working.push(`${from}>${allNodes[index]}`)
      }
    }
    return working
  }
}

/**
 * The contract's cases for a transport in memory. Each case runs `makeTransport` once, and then asks for a
 * transport and an address for each of its nodes. In memory, all nodes share the same ones.
 */
const contractCases = (makeTransport: Effect.Effect<RaftTransport["Service"], never, Scope.Scope>) =>
  RaftTransportContract.cases(
    Effect.map(makeTransport, (transport) => Effect.succeed({ transport, address: "memory" }))
  )

describe("MemoryTransport", () => {
  for (const { name, run } of contractCases(MemoryTransport.make)) it.effect(name, () => run)

  if (includesSlow)
    it.effect("fails the contract if it is changed to withhold the introductions of peers", () =>
      Effect.gen(function* () {
        // Nodes could not form a cluster over such a transport.
        const withoutIntroductions = Effect.map(
          MemoryTransport.make,
          (correct): RaftTransport["Service"] => ({
            open: ({ handler: { onIntroduced: _dropped, ...handler }, ...options }) =>
              correct.open({ ...options, handler })
          })
        )
        const allCases = Effect.forEach(contractCases(withoutIntroductions), ({ run }) => run)
        assert.include((yield* Effect.flip(allCases)).message, "onIntroduced did not get")
      })
    )

  it.effect("fails the contract if it is changed to ignore that a node refuses a peer's introduction", () =>
    Effect.gen(function* () {
      const correct = yield* MemoryTransport.make
      const ignoringRefusals: RaftTransport["Service"] = {
        open: ({ handler, ...options }) =>
          correct.open({
            ...options,
            handler: {
              ...handler,
              // A node refuses a peer through the result of this call, which is dropped here.
              onIntroduced: (...args) => {
                handler.onIntroduced?.(...args)
                return undefined
              }
            }
          })
      }
      const cases = contractCases(Effect.succeed(ignoringRefusals))
      const refusalCase = cases.find(({ name }) => name.includes("is refused"))!
      assert.include((yield* Effect.flip(refusalCase.run)).message, "had returned a refusal")
    })
  )

  // The contract sends 20,000 messages to the unreachable peer. They overflow the first queue, and fit into
  // the second.
  it.effect.each([
    { capacity: 100, error: "left no room" },
    { capacity: 30_000, error: "waited behind" }
  ])(
    "fails the contract if it is changed to share a queue of $capacity messages among all peers",
    ({ capacity, error }) =>
      Effect.gen(function* () {
        const correct = yield* MemoryTransport.make
        const withSharedQueue: RaftTransport["Service"] = {
          open: Effect.fnUntraced(function* (options) {
            const endpoint = yield* correct.open(options)
            const queue = yield* Queue.dropping<readonly [NodeId, RaftMessage]>(capacity)
            // `forever` yields to other fibers after each message, as a transport would while it writes one.
            const sendNext = Effect.map(Queue.take(queue), ([to, message]) => endpoint.send(to, message))
            yield* Effect.forkScoped(Effect.forever(sendNext))
            return { ...endpoint, send: (to, message) => Queue.offerUnsafe(queue, [to, message]) }
          })
        }
        const cases = contractCases(Effect.succeed(withSharedQueue))
        const floodCase = cases.find(({ name }) => name.includes("nor delays"))!
        assert.include((yield* Effect.flip(floodCase.run)).message, error)
      })
  )

  it.effect("delivers at once to an open peer, and `send` returns false for any other receiver", () =>
    Effect.gen(function* () {
      const transport = yield* MemoryTransport.make
      const node1 = yield* open(transport, n1)
      assert.isFalse(node1.send(n2, request(1)), "to a peer that is not open yet")
      const node2 = yield* open(transport, n2)
      assert.isTrue(node1.send(n2, request(2)))
      assert.isFalse(node1.send(n1, request(3)), "to itself")
      assert.isFalse(node1.send(NodeId.make("stranger"), request(3)), "to a node that is not a peer")
      assert.deepStrictEqual(node2.received, ["n1:2"])
    })
  )

  it.effect("refuses a second node with the same id", () =>
    Effect.gen(function* () {
      const transport = yield* MemoryTransport.make
      yield* open(transport, n1)
      const error = yield* Effect.flip(open(transport, n1))
      assert.match(error.message, /n1.*already open/)
    })
  )
})

describe("MemoryNetwork", () => {
  const makeTransport = Effect.map(MemoryNetwork.make({ seed: "contract" }), ({ transport }) => transport)
  for (const { name, run } of contractCases(makeTransport)) it.effect(name, () => run)

  describe("delay and bandwidth", () => {
    it.effect("delivers in order and without delay by default, and counts the traffic by sender", () =>
      Effect.gen(function* () {
        const network = yield* MemoryNetwork.make({ seed: "plain" })
        const [node1, node2] = yield* openAll(network.transport)
        for (let term = 0; term < 5; term++) node1.send(n2, request(term))
        assert.deepStrictEqual(node2.received, ["n1:0", "n1:1", "n1:2", "n1:3", "n1:4"])
        assert.strictEqual(network.traffic().messages, 5)
        assert.deepStrictEqual(network.traffic({ from: n2 }), { messages: 0, bytes: 0 })
      })
    )

    it.effect(
      "delays each message within the configured range, and keeps their order only with `inOrder`",
      () =>
        Effect.gen(function* () {
          const network = yield* MemoryNetwork.make({
            seed: "delay",
            settings: { ...LinkFaults.reliable, requestDelayMillis: [5, 20] }
          })
          const [node1, node2, node3] = yield* openAll(network.transport)
          network.configureLink({ from: n1, to: n3 }, { inOrder: true })
          for (let term = 0; term < 50; term++) {
            node1.send(n2, request(term))
            node1.send(n3, request(term))
          }

          // Nothing arrives before 5 ms, and everything has arrived after 20 ms.
          yield* TestClock.setTime(4)
          assert.strictEqual(node2.received.length, 0)
          yield* TestClock.setTime(20)
          assert.strictEqual(node2.received.length, 50)
          assert.strictEqual(network.inFlight(), 0)

          // Only the link to n3 has kept the order.
          const sent = Array.from({ length: 50 }, (_, term) => `n1:${term}`)
          assert.notDeepEqual(node2.received, sent)
          assert.deepStrictEqual(node3.received, sent)
        })
    )

    it.effect(
      "transmits one message after the other on a link with `bytesPerSecond`, and slows no other link",
      () =>
        Effect.gen(function* () {
          const network = yield* MemoryNetwork.make({ seed: "slow" })
          const [node1, node2, node3] = yield* openAll(network.transport)

          // Measure the size of a request, and limit the link to n2 to 100 of them a second, or one in 10 ms.
          node1.send(n3, request(0))
          const { bytes } = network.traffic()
          network.configureLink({ from: n1, to: n2 }, { bytesPerSecond: bytes * 100, inOrder: true })

          // Three requests that are sent together arrive 10 ms apart.
          for (let term = 1; term <= 3; term++) node1.send(n2, request(term))
          for (const count of [0, 1, 2, 3]) {
            assert.strictEqual(node2.received.length, count)
            yield* TestClock.adjust(10)
          }

          // The link to n3 still delivers at once.
          node1.send(n3, request(4))
          assert.strictEqual(node3.received.length, 2)

          // Neither that message nor the idle time affects the slow link: its next request takes 10 ms again.
          node1.send(n2, request(5))
          yield* TestClock.adjust(9)
          assert.strictEqual(node2.received.length, 3)
          yield* TestClock.adjust(1)
          assert.deepStrictEqual(node2.received, ["n1:1", "n1:2", "n1:3", "n1:5"])
        })
    )

    it.effect("reports each 32 KiB of a long message as it arrives, and nothing on an unlimited link", () =>
      Effect.gen(function* () {
        const network = yield* MemoryNetwork.make({ seed: "parts" })
        const [node1, node2, node3] = yield* openAll(network.transport)
        network.configureLink({ from: n1, to: n2 }, { bytesPerSecond: kibibytePerMillisecond, inOrder: true })
        for (const kibibytes of [30, 30, 110]) node1.send(n2, messageOfSize(kibibytes))
        node1.send(n3, messageOfSize(110))

        // The two short messages have no parts, and take 60 ms. So the long one has completed a part after
        // about 92, 124 and 156 ms. Look just before each of these times, and just after it.
        for (const [earlierParts, dueMillis] of [92, 124, 156].entries()) {
          yield* TestClock.setTime(dueMillis - 1)
          assert.lengthOf(node2.parts, earlierParts)
          yield* TestClock.setTime(dueMillis + 2)
          assert.lengthOf(node2.parts, earlierParts + 1)
          assert.lengthOf(node2.received, 2)
        }

        // The last 14 KiB complete the message, and are not reported as a part.
        yield* TestClock.adjust(100)
        assert.deepStrictEqual(node2.parts, [n1, n1, n1])
        assert.lengthOf(node2.received, 3)

        // The link to n3 is unlimited, so its long message has arrived in one piece.
        assert.deepStrictEqual(node3.parts, [])
        assert.lengthOf(node3.received, 1)
      })
    )

    it.effect.each(["cut", "pause"] as const)("reports no more parts of a message after a %s", (fault) =>
      Effect.gen(function* () {
        const network = yield* MemoryNetwork.make({ seed: "parts" })
        const [node1, node2] = yield* openAll(network.transport)
        network.configureLink({ from: n1, to: n2 }, { bytesPerSecond: kibibytePerMillisecond })
        node1.send(n2, messageOfSize(110))
        // The fault strikes between the first part, at 32 ms, and the second, at 64 ms.
        yield* TestClock.adjust(40)
        if (fault === "cut") network.cut({ from: n1, to: n2 })
        else network.pause(n2)
        yield* TestClock.adjust(100)
        assert.deepStrictEqual(node2.parts, [n1])
      })
    )
  })

  describe("random faults", () => {
    it.effect("loses about a tenth of the requests and of the replies with the settings `unreliable`", () =>
      Effect.gen(function* () {
        const network = yield* MemoryNetwork.make({ seed: "loss", settings: LinkFaults.unreliable })
        const [node1, node2, node3] = yield* openAll(network.transport)
        for (let term = 0; term < 2000; term++) {
          node1.send(n2, request(term))
          node1.send(n3, reply(term))
        }
        // The longest delay with these settings is 26 ms.
        yield* TestClock.adjust(26)
        // We expect 1,800 of the 2,000, and allow for 60 more or fewer: over four standard deviations.
        for (const { received } of [node2, node3]) {
          assert.isAbove(received.length, 1740)
          assert.isBelow(received.length, 1860)
        }
      })
    )

    it.effect(
      "holds about two thirds of the replies for up to 2.2 s with the settings `longReordering`",
      () =>
        Effect.gen(function* () {
          const network = yield* MemoryNetwork.make({
            seed: "held",
            settings: { ...LinkFaults.longReordering, replyLoss: 0 }
          })
          const [node1, node2] = yield* openAll(network.transport)
          for (let term = 0; term < 900; term++) node1.send(n2, reply(term))
          // A held reply waits for 200 to 2,200 ms. Before 200 ms, only the others arrive: 300 of the 900,
          // give or take 60, which is about four standard deviations.
          yield* TestClock.setTime(199)
          assert.isAbove(node2.received.length, 240)
          assert.isBelow(node2.received.length, 360)
          yield* TestClock.setTime(2200)
          assert.strictEqual(node2.received.length, 900)
        })
    )

    it.effect("delivers a message twice if the probability of duplication is 1", () =>
      Effect.gen(function* () {
        const network = yield* MemoryNetwork.make({
          seed: "twice",
          settings: { ...LinkFaults.reliable, duplication: 1 }
        })
        const [node1, node2] = yield* openAll(network.transport)
        node1.send(n2, request(7))
        assert.deepStrictEqual(node2.received, ["n1:7", "n1:7"])
      })
    )

    it.effect("derives the losses on a link from the seed, whatever is sent on other links", () =>
      Effect.gen(function* () {
        /**
         * Sends 200 requests from n1 to n2, and returns the numbers of the lost ones. Before each of them, n1
         * sends `extraToN3` requests to n3.
         */
        const lossesToN2 = Effect.fnUntraced(function* (seed: string, { extraToN3 }: { extraToN3: number }) {
          const lost: Array<number> = []
          const network = yield* MemoryNetwork.make({
            seed,
            settings: LinkFaults.unreliable,
            observe: (event) => {
              if (event._tag === "Lost" && event.to === n2) lost.push(event.number)
            }
          })
          const [node1] = yield* openAll(network.transport)
          for (let term = 0; term < 200; term++) {
            for (let extra = 0; extra < extraToN3; extra++) node1.send(n3, request(term))
            node1.send(n2, request(term))
          }
          return lost
        }, Effect.scoped)
        const baseline = yield* lossesToN2("one", { extraToN3: 0 })
        assert.isNotEmpty(baseline)
        assert.deepStrictEqual(yield* lossesToN2("one", { extraToN3: 3 }), baseline)
        assert.notDeepEqual(yield* lossesToN2("two", { extraToN3: 0 }), baseline)
      })
    )
  })

  describe("faults that a test switches on", () => {
    it.effect("cuts links in one or both directions, isolates nodes and groups, and heals", () =>
      Effect.gen(function* () {
        const network = yield* MemoryNetwork.make({ seed: "cuts" })
        const nodes = yield* openAll(network.transport)
        const probeLinks = makeLinkProbe(nodes)

        // At first, each of the three nodes reaches the other two.
        const allLinks = probeLinks()
        assert.strictEqual(allLinks.length, 6)

        network.cut({ from: n1, to: n2 })
        assert.deepStrictEqual(
          probeLinks(),
          allLinks.filter((link) => link !== "n1>n2")
        )

        network.repair({ from: n1, to: n2 })
        network.cutBoth(n1, n3)
        assert.deepStrictEqual(
          probeLinks(),
          allLinks.filter((link) => link !== "n1>n3" && link !== "n3>n1")
        )

        network.heal()
        network.isolate(n2)
        assert.deepStrictEqual(probeLinks(), ["n3>n1", "n1>n3"])

        // n3 is in no listed group, so it forms a group of its own.
        network.rejoin(n2)
        network.partition([[n1, n2]])
        assert.deepStrictEqual(probeLinks(), ["n2>n1", "n1>n2"])

        network.heal()
        assert.deepStrictEqual(probeLinks(), allLinks)
      })
    )

    it.effect("loses messages in transit when their link is cut", () =>
      Effect.gen(function* () {
        const network = yield* MemoryNetwork.make({
          seed: "cut",
          settings: { ...LinkFaults.reliable, requestDelayMillis: [10, 10] }
        })
        const [node1, node2] = yield* openAll(network.transport)
        node1.send(n2, request(1))
        yield* TestClock.adjust(5)
        network.cut({ from: n1, to: n2 })
        yield* TestClock.adjust(5)
        assert.deepStrictEqual(node2.received, [])
      })
    )

    it.effect("holds the messages to and from a paused node until it resumes", () =>
      Effect.gen(function* () {
        const network = yield* MemoryNetwork.make({ seed: "pause" })
        const [node1, node2] = yield* openAll(network.transport)
        network.pause(n2)
        node1.send(n2, request(1))
        node2.send(n1, request(2))
        node1.send(n2, request(3))
        assert.deepStrictEqual([node1.received, node2.received], [[], []])
        assert.strictEqual(network.inFlight(), 3)
        network.resume(n2)
        assert.deepStrictEqual([node1.received, node2.received], [["n2:2"], ["n1:1", "n1:3"]])
      })
    )

    it.effect("loses the messages of a silenced node until the node opens again", () =>
      Effect.gen(function* () {
        const network = yield* MemoryNetwork.make({ seed: "silence" })
        const scope = yield* Scope.make()
        const node1 = yield* Scope.provide(open(network.transport, n1), scope)
        const node2 = yield* open(network.transport, n2)
        node1.send(n2, request(1))
        network.silence(n1)
        node1.send(n2, request(2))

        // Restart n1.
        yield* Scope.close(scope, Exit.void)
        const reopened = yield* open(network.transport, n1)
        reopened.send(n2, request(3))
        assert.deepStrictEqual(node2.received, ["n1:1", "n1:3"])
      })
    )
  })

  describe.each([true, false])("with `notifyLost: %s`, when a node closes", (notifyLost) => {
    /** Opens all three nodes, cuts n1 off from n3, and closes n1. */
    const closeN1 = Effect.gen(function* () {
      const network = yield* MemoryNetwork.make({ seed: "closed", notifyLost })
      const scope = yield* Scope.make()
      const closed = yield* Scope.provide(open(network.transport, n1), scope)
      const reachablePeer = yield* open(network.transport, n2)
      const cutOffPeer = yield* open(network.transport, n3)
      network.cutBoth(n1, n3)
      yield* Scope.close(scope, Exit.void)
      return { closed, reachablePeer, cutOffPeer }
    })

    it.effect(notifyLost ? "notifies only the peers that it can reach" : "notifies no peer", () =>
      Effect.gen(function* () {
        const { reachablePeer, cutOffPeer } = yield* closeN1
        assert.deepStrictEqual(reachablePeer.lostPeers, notifyLost ? [n1] : [])
        assert.deepStrictEqual(cutOffPeer.lostPeers, [])
      })
    )

    it.effect("carries no more messages from it or to it", () =>
      Effect.gen(function* () {
        const { closed, reachablePeer } = yield* closeN1
        assert.isFalse(closed.send(n2, request(1)), "a closed end sends nothing")
        reachablePeer.send(n1, request(1))
        assert.deepStrictEqual([closed.received, reachablePeer.received], [[], []])
      })
    )
  })
})
