/**
 * The Maelstrom transport fulfils the transport contract as far as a network without connections can: lost peers and
 * attributes are not reported, and there is one cluster.
 */
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/model/NodeId"
import type { RaftMessage } from "@effect-raft/core/internal/model/RaftMessage"
import * as RaftTransportContract from "@effect-raft/testing/RaftTransportContract"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as MaelstromTransport from "../src/MaelstromTransport.ts"
import type { Envelope } from "../src/Message.ts"

/** The cases of the contract that need connections. */
const connected = [
  "a peer without this node in its configuration is reached and can answer",
  "a closed node sends and receives nothing, and its peers are notified",
  "peers are notified of their connection, also after one of them has closed and reopened",
  "a peer that has closed and reopened is reached again",
  "peers receive each other's attributes",
  "nodes of another cluster or group are not reached"
]

/** Every node gets every line, and handles those addressed to it. */
const network = Effect.sync(() => {
  const sites: Array<MaelstromTransport.MaelstromTransport> = []
  const names = ["a", "b", "c"]
  return Effect.sync(() => {
    const name = names[sites.length] ?? ""
    const site = MaelstromTransport.make((message) => {
      const { src, dest, body } = JSON.parse(JSON.stringify(message)) as Envelope
      sites[names.indexOf(dest)]?.receive(src, body)
      return true
    })
    sites.push(site)
    return { transport: site.transport, address: name }
  })
})

const contract = RaftTransportContract.cases(network)

describe("the transport contract", () => {
  it("includes the cases that need a connection", () => {
    expect(contract.map(({ name }) => name)).toEqual(expect.arrayContaining(connected))
  })

  for (const { name, run } of contract) if (!connected.includes(name)) it.effect(name, () => run)
})

describe("an introduction", () => {
  it.effect(
    "that arrives after a later one is ignored, and the later one is repeated until it is confirmed",
    () =>
      Effect.gen(function* () {
        const [n1, n2] = [NodeId.make("n1"), NodeId.make("n2")]
        const peers = new Map([n1, n2].map((id) => [id, id]))
        const known: Array<string> = []
        let facts = "without a cluster"

        const open = (site: MaelstromTransport.MaelstromTransport, nodeId: NodeId) =>
          site.transport.open({
            clusterName: ClusterName.make("maelstrom"),
            groupId: defaultGroup,
            nodeId,
            peers,
            handler: {
              introduce: () => facts,
              onIntroduced: (_, introduction) => void known.push(introduction),
              onMessage: () => undefined,
              onPeerLost: () => undefined
            }
          })

        const sent: Array<Envelope> = []
        const answers: Array<Envelope> = []
        const one = MaelstromTransport.make((message) => sent.push(message) > 0)
        const other = MaelstromTransport.make((message) => answers.push(message) > 0)
        const endpoint = yield* open(one, n1)
        yield* open(other, n2)
        yield* TestClock.adjust("1 second")
        const outdated = sent.at(-1)!
        facts = "with a cluster"
        yield* endpoint.reintroduce
        const latest = sent.at(-1)!

        other.receive(n1, latest.body)
        const confirmation = answers.at(-1)!
        other.receive(n1, outdated.body)
        expect(known).toEqual(["with a cluster"])

        const before = sent.length
        yield* TestClock.adjust("1 second")
        expect(sent.length).toBeGreaterThan(before)
        one.receive(n2, confirmation.body)
        const confirmed = sent.length
        yield* TestClock.adjust("1 second")
        expect(sent).toHaveLength(confirmed)
      })
  )
})

describe("an invalid message", () => {
  const n1 = NodeId.make("n1")

  const listening = Effect.gen(function* () {
    const heard: Array<RaftMessage> = []
    const site = MaelstromTransport.make(() => true)
    yield* site.transport.open({
      clusterName: ClusterName.make("maelstrom"),
      groupId: defaultGroup,
      nodeId: n1,
      peers: new Map([n1, NodeId.make("n2")].map((id) => [id, id])),
      handler: { onMessage: (_, message) => void heard.push(message), onPeerLost: () => undefined }
    })
    return { heard, receive: (from: string, message: unknown) => site.receive(from, { message }) }
  })

  const append = (prevLogIndex: number, blocks: ReadonlyArray<unknown>) => ({
    _tag: "AppendEntries",
    term: 1,
    prevLogIndex,
    prevLogTerm: 0,
    leaderCommit: 0,
    round: 0,
    blocks
  })
  /** An empty entry of term 1. */
  const bytes = Buffer.from("0000000000000000000000000000f03f0000000000000000", "hex").toString("base64")

  it.effect("is refused with the reason", () =>
    Effect.gen(function* () {
      const { heard, receive } = yield* listening
      expect(receive("n3", append(0, []))).toBe("n3 is not a peer")
      expect(receive("n1", append(0, []))).toBe("n1 is not a peer")
      expect(receive("n2", undefined)).toBeTypeOf("string")
      expect(receive("n2", { ...append(0, []), term: -1 })).toContain("term")
      expect(receive("n2", append(0, [{ firstIndex: 1, bytes: "AAAA" }]))).toContain(
        "entry header is incomplete"
      )
      expect(receive("n2", append(0, [{ firstIndex: 1, bytes: "?" }]))).toContain("bytes")
      expect(receive("n2", append(1, [{ firstIndex: 1, bytes }]))).toContain("expected 2")
      expect(heard).toEqual([])
      expect(
        receive(
          "n2",
          append(0, [
            { firstIndex: 1, bytes },
            { firstIndex: 2, bytes }
          ])
        )
      ).toBeUndefined()
      expect(heard).toHaveLength(1)
    })
  )

  it.effect("is ignored if no node is open", () =>
    Effect.sync(() => {
      expect(MaelstromTransport.make(() => true).receive("n2", {})).toBeUndefined()
    })
  )
})
