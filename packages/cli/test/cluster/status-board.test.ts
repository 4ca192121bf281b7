/**
 * How `effect-raft up` shows its nodes. On a terminal it draws the _board_ (`boardOf`), which is a headline
 * and a row for each node. Otherwise it prints a node's line (`newsOf`) whenever that changes.
 *
 * Both are made from _views_, which hold what is known about a node: its plan, the state of its process, and
 * its latest status. The tests write the views by hand, and start no node.
 */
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

/** The addresses and files of a node. All views share them, and change only the id. */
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

/** A process that never exits. */
const fakeProcess: NodeProcess = {
  pid: 42,
  ready: Effect.void,
  ended: Effect.never,
  kill: () => Effect.void,
  pause: Effect.void,
  resume: Effect.void
}

/** The cluster has three voters. */
const members = ["n1", "n2", "n3"].map((id) => ({
  id,
  address: `${id}:7000`,
  membership: "voter" as const,
  http: null,
  clients: null,
  refusal: null
}))

/** The view of a healthy node in term 3, in which n1 leads. Its whole log is committed and applied. */
const running = (id: string, { lastIndex } = { lastIndex: 7 }): StatusBoard.NodeView => ({
  plan: { ...plan, id },
  processState: { _tag: "Running", process: fakeProcess },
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
    commitIndex: lastIndex,
    appliedIndex: lastIndex,
    lastIndex,
    health: {
      state: "Healthy",
      lagMillis: 0,
      unflushedMillis: 0,
      fsyncMillis: 1,
      clockSkewSeconds: 0,
      logAheadSeconds: 0
    },
    groupId: "default",
    problems: [],
    version: "0.1.0",
    uptimeSeconds: 60,
    timeouts: { electionMillis: 1000, heartbeatMillis: 100, requestMillis: 5000 },
    members
  }
})

/** The view of a node whose process has ended `by` this exit code or signal. */
const ended = (id: string, by: number | string, lastOutput = ""): StatusBoard.NodeView => ({
  plan: { ...plan, id },
  processState: { _tag: "Ended", ending: { by, lastOutput } },
  status: undefined
})

/** The colours that the CLI uses on a terminal. `canColor` is false if the user has set NO_COLOR. */
const terminalColours = ({ canColor }: { readonly canColor: boolean }) => {
  const terminal = { canAnimate: true, canColor, canPrompt: true }
  return Effect.runSync(Effect.provideService(Colours.forOutput, TerminalCapabilities, terminal))
}

describe("a node's line", () => {
  it("shows role, term, leader and pid", () => {
    expect(StatusBoard.newsOf(running("n1"))).toMatch(
      /^n1 {2}http:\/\/127\.0\.0\.1:7101 {2}Leader +term 3 +leader n1 +pid 42$/
    )
  })

  it("stays the same if only the log has grown", () => {
    expect(StatusBoard.newsOf(running("n1", { lastIndex: 8 }))).toBe(
      StatusBoard.newsOf(running("n1", { lastIndex: 7 }))
    )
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
    const n1 = running("n1")
    const n2 = running("n2")
    const n3 = running("n3")
    expect(StatusBoard.headlineOf([n1, n2, n3])).toBe("n1 leads. One more node may fail.")
    expect(StatusBoard.headlineOf([n1, n2, ended("n3", "SIGKILL")])).toBe("n1 leads. No more nodes may fail.")
    expect(StatusBoard.headlineOf([ended("n1", "SIGKILL"), n2, n3])).toBe("There is no leader.")
  })

  it("does not count a node that is far behind among those that keep the majority", () => {
    // The limit is 10,000 entries behind the leader, so n2 counts and n3 does not.
    expect(
      StatusBoard.headlineOf([
        running("n1", { lastIndex: 20_000 }),
        running("n2", { lastIndex: 19_000 }),
        running("n3", { lastIndex: 7 })
      ])
    ).toBe("n1 leads. No more nodes may fail.")
  })

  it("has aligned rows, with roles and terms in the colour of the term, and a dead node in red", () => {
    const [, leader, follower, dead] = StatusBoard.boardOf(
      [running("n1"), running("n2", { lastIndex: 10 }), ended("n3", "SIGKILL")],
      terminalColours({ canColor: true })
    )
    // These are parts of ANSI escape codes. Term 3 has colour 29 of the terminal's palette, a green.
    const colourOfTerm3 = "38;5;29m"
    const red = "31m"
    const escape = "\u001b["
    const reset = `${escape}0m`
    expect(follower).toContain(`${escape}${colourOfTerm3}Follower${reset}  ${escape}${colourOfTerm3}term 3`)
    // The leader's code has further styles in front of the colour.
    expect(leader).toContain(`${colourOfTerm3}Leader`)
    expect(dead).toContain(`${escape}${red}down${reset}`)
    expect(stripVTControlCharacters([leader, follower, dead].join("\n"))).toBe(
      [
        "n1  Leader    term 3  commit 7   pid 42  http://127.0.0.1:7101",
        "n2  Follower  term 3  commit 10  pid 42  http://127.0.0.1:7101",
        "n3  down                                 http://127.0.0.1:7101  killed by SIGKILL"
      ].join("\n")
    )
  })

  it("has no escape codes on a terminal without colours", () => {
    const colours = terminalColours({ canColor: false })
    expect(StatusBoard.boardOf([running("n1")], colours).join()).not.toContain("\u001b")
  })
})

it("the error for a cluster that elects no leader names the node that was killed", () => {
  expect(StatusBoard.noLeaderMessage([running("n1"), ended("n2", "SIGKILL")])).toBe(
    "n1, n2 have not agreed on a leader after 15 s; n2 has ended: killed by SIGKILL"
  )
})

/**
 * A member with only the fields that `observe` reads, and with a cyclic reference, as a real member has.
 *
 * Because of the cycle, Effect computes its hash anew each time, and the hash changes with the process state.
 * If `observe` kept its open polls in a hash map by member, it could therefore never remove a finished poll.
 */
const cyclicMember = (processState: SubscriptionRef.SubscriptionRef<ProcessState>) => {
  const member = { plan, processState }
  Object.assign(member, { cycle: member })
  return member as unknown as Member
}

/** A `fetch` whose requests stay open for ever. */
const silentFetch: typeof fetch = () => new Promise(() => {})

if (includesSlow)
  it.effect("a node that restarts while its status is requested is polled again", () =>
    Effect.gen(function* () {
      const processState = yield* SubscriptionRef.make<ProcessState>({
        _tag: "Running",
        process: fakeProcess
      })
      const member = cyclicMember(processState)

      // The first poll stays open, because `fetch` never answers. Meanwhile, the node gets a new process.
      const views = yield* StatusBoard.observe([member])
      yield* SubscriptionRef.set(processState, { _tag: "Running", process: { ...fakeProcess, pid: 43 } })

      // The first poll times out. Only a later one can put the new pid into the view.
      yield* TestClock.adjust("1 minute")
      expect(yield* views).toMatchObject([{ processState: { process: { pid: 43 } } }])
    }).pipe(Effect.provideService(FetchHttpClient.Fetch, silentFetch))
  )
