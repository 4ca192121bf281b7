/** What `up` shows of a node. */
import { stripVTControlCharacters } from "node:util"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { TerminalCapabilities } from "effect/cli/TerminalCapabilities"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as TestClock from "effect/testing/TestClock"
import type { ProcessState, Member } from "../../src/cluster/Cluster.ts"
import * as Colours from "../../src/output/Colours.ts"
import type { NodeProcess } from "../../src/cluster/NodeProcess.ts"
import * as Ports from "../../src/cluster/Ports.ts"
import * as StatusBoard from "../../src/cluster/StatusBoard.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const plan = {
  id: "n1",
  peer: Ports.at(7001),
  http: Ports.at(7101),
  clients: Ports.at(7201),
  etcd: Ports.at(7201),
  url: "http://127.0.0.1:7101",
  directory: "/data/n1",
  logFile: "/data/n1.log"
}

const process: NodeProcess = {
  pid: 42,
  ready: Effect.void,
  ended: Effect.never,
  kill: () => Effect.void,
  pause: Effect.void,
  resume: Effect.void
}

const members = ["n1", "n2", "n3"].map((id) => ({
  id,
  address: `${id}:7000`,
  membership: "voter" as const,
  http: null,
  clients: null,
  refusal: null
}))

/** A node that follows n1 in term 3, or is n1. */
const running = (id: string, commit = 7): StatusBoard.NodeView => ({
  plan: { ...plan, id },
  processState: { _tag: "Running", process },
  status: {
    clusterId: null,
    bootstrapBlockedReason: null,
    peers: [],
    machines: [],
    clusterName: "c",
    nodeId: id,
    role: id === "n1" ? "Leader" : "Follower",
    term: 3,
    leader: "n1",
    commitIndex: commit,
    appliedIndex: commit,
    lastIndex: commit,
    health: {
      state: "Healthy",
      lagMillis: 0,
      unflushedMillis: 0,
      fsyncMillis: 1,
      clockSkewSeconds: 0,
      logAheadSeconds: 0
    },
    groupId: "default",
    members
  }
})

const ended = (id: string, by: number | string, lastOutput = ""): StatusBoard.NodeView => ({
  plan: { ...plan, id },
  processState: { _tag: "Ended", ending: { by, lastOutput } },
  status: undefined
})

describe("a node's line", () => {
  it("shows role, term, leader and pid", () => {
    expect(StatusBoard.newsOf(running("n1"))).toMatch(
      /^n1 {2}http:\/\/127\.0\.0\.1:7101 {2}Leader +term 3 +leader n1 +pid 42$/
    )
  })

  it("is not printed again if only the log has grown", () => {
    expect(StatusBoard.newsOf(running("n1", 8))).toBe(StatusBoard.newsOf(running("n1", 7)))
  })

  it("shows how the process exited", () => {
    expect(StatusBoard.newsOf(ended("n1", "SIGKILL"))).toContain("ended: killed by SIGKILL")
    expect(StatusBoard.newsOf(ended("n1", 1, "the disk is full"))).toContain(
      "ended: exited with code 1: the disk is full"
    )
  })
})

describe("the board", () => {
  it("names the leader, and says how many nodes may still fail", () => {
    const [n1, n2, n3] = [running("n1"), running("n2"), running("n3")]
    expect(StatusBoard.headlineOf([n1, n2, n3])).toBe("n1 leads. One more node may fail.")
    expect(StatusBoard.headlineOf([n1, n2, ended("n3", "SIGKILL")])).toBe("n1 leads. No more nodes may fail.")
    expect(StatusBoard.headlineOf([ended("n1", "SIGKILL"), n2, n3])).toBe("There is no leader.")
    // n3 has yet to copy the log.
    expect(StatusBoard.headlineOf([running("n1", 20_000), running("n2", 19_000), n3])).toBe(
      "n1 leads. No more nodes may fail."
    )
  })

  it("has the colour of the term for what belongs to it, and red for what is down", () => {
    const terminal = { canAnimate: true, canColor: true, canPrompt: true }
    const colours = Effect.runSync(Effect.provideService(Colours.forOutput, TerminalCapabilities, terminal))
    const [, leader, follower, dead] = StatusBoard.boardOf(
      [running("n1"), running("n2", 10), ended("n3", "SIGKILL")],
      colours
    )
    expect(follower).toContain("\u001b[38;5;29mFollower\u001b[0m  \u001b[38;5;29mterm 3")
    expect(leader).toContain("38;5;29mLeader")
    expect(dead).toContain("\u001b[31mdown\u001b[0m")
    expect(stripVTControlCharacters([leader, follower, dead].join("\n"))).toBe(
      [
        "n1  Leader    term 3  commit 7   pid 42  http://127.0.0.1:7101",
        "n2  Follower  term 3  commit 10  pid 42  http://127.0.0.1:7101",
        "n3  down                                 http://127.0.0.1:7101  killed by SIGKILL"
      ].join("\n")
    )
  })

  it("has no colours with NO_COLOR", () => {
    const terminal = { canAnimate: true, canColor: false, canPrompt: true }
    const colours = Effect.runSync(Effect.provideService(Colours.forOutput, TerminalCapabilities, terminal))
    expect(StatusBoard.boardOf([running("n1")], colours).join()).not.toContain("\u001b")
  })
})

it("a cluster without a leader says which of its nodes were killed", () => {
  expect(StatusBoard.noLeaderMessage([running("n1"), ended("n2", "SIGKILL")])).toBe(
    "n1, n2 have not agreed on a leader after 15 s; n2 has ended: killed by SIGKILL"
  )
})

if (includesSlow)
  it.effect("a node that restarts while its status is requested is polled again", () =>
    Effect.gen(function* () {
      const processState = yield* SubscriptionRef.make<ProcessState>({ _tag: "Running", process })
      // A real member has cycles too, so Effect computes its hash anew each time.
      const member = { plan, processState }
      Object.assign(member, { cycle: member })
      const views = yield* StatusBoard.observe([member as unknown as Member])
      yield* SubscriptionRef.set(processState, { _tag: "Running", process: { ...process, pid: 43 } })
      yield* TestClock.adjust("1 minute")
      expect(yield* views).toMatchObject([{ processState: { process: { pid: 43 } } }])
    }).pipe(Effect.provideService(FetchHttpClient.Fetch, () => new Promise(() => {})))
  )
