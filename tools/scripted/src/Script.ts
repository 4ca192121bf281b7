/**
 * Scripts: scenarios of a cluster, with the resulting trace under each command.
 *
 * A line that begins with `> ` is a command, and the indented lines under it are its trace; everything else
 * is prose. {@link run} executes the commands and returns the same text with the new traces. So a test
 * compares the two texts, and an update writes the new one to the file.
 *
 * Nothing happens without a command: messages are not delivered and timers do not fire. There are two
 * exceptions: disks, which are instant without the option `slow disks`, and the fibers of a node, which
 * immediately send what the rules request.
 *
 * `tools/scripted/scripts` has the scripts of the tests; its README lists the commands.
 */
import type { StoredState } from "@effect-raft/core/RaftStorage"
import { otherVoters, replicationTargets } from "@effect-raft/core/internal/raft/consensus/NodeState"
import type { LogIndex, Term } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"
import * as Build from "./Build.ts"
import { type Envelope, type Observer, PureCluster, roleName } from "./PureCluster.ts"
import { PureInvariants } from "./PureInvariants.ts"
import type { SimulatedNode } from "./SimulatedNode.ts"
import { describeNode, Trace } from "./Trace.ts"

/** Runs a script. Returns its text with the new traces. */
export const run = (text: string): string => {
  const scripted = new ScriptedCluster()
  const lines: Array<string> = []
  for (const line of text.split("\n")) {
    if (line.startsWith("  ")) continue
    lines.push(line)
    if (line.startsWith("> "))
      lines.push(...scripted.play(line.slice(2).trim()).map((traced) => `  ${traced}`))
  }
  return lines.join("\n")
}

/** A command: its pattern, and what it does with the groups of the pattern. */
type Command = readonly [
  pattern: RegExp,
  perform: (scripted: ScriptedCluster, ...words: ReadonlyArray<string>) => void
]

const commands: ReadonlyArray<Command> = [
  [
    /^cluster of (\d+)((?:,? [^,]+)*)$/,
    (scripted, voters, options) => scripted.plan(Number(voters), options ?? "")
  ],
  [/^(n\d+) has term (\d+), vote (n\d+|none), log (.*)$/, (scripted, ...words) => scripted.store(words)],
  [/^(n\d+) times out$/, (scripted, id) => scripted.timeOut(scripted.node(id))],
  [/^(n\d+) is elected$/, (scripted, id) => scripted.elect(scripted.node(id))],
  [
    /^(n\d+) sends heartbeats until (n\d+) times out$/,
    (scripted, id, other) => scripted.leadUntil(scripted.node(id), scripted.node(other))
  ],
  [/^(n\d+) asks again for votes$/, (scripted, id) => scripted.forgetAsked(scripted.node(id))],
  [/^(n\d+) proposes (.+)$/, (scripted, id, texts) => scripted.propose(scripted.node(id), texts.split(" "))],
  [
    /^(n\d+) makes ((?:n\d+ ?)+) the voters$/,
    (scripted, id, names) => scripted.replaceVoters(scripted.node(id), names.split(" "))
  ],
  [
    /^(n\d+) reads (\d+)$/,
    (scripted, id, readId) => scripted.node(id).handle({ _tag: "ReadsRequested", readIds: [Number(readId)] })
  ],
  [/^(n\d+) asks again where to read$/, (scripted, id) => scripted.node(id).handle({ _tag: "ReadRetryDue" })],
  [/^(n\d+) sends heartbeats$/, (scripted, id) => scripted.node(id).handle({ _tag: "HeartbeatDue" })],
  // Time that a script lets pass in one step otherwise counts as silence of the peers.
  [
    /^(n\d+) notices a pause of (\d+) ms$/,
    (scripted, id, millis) => scripted.node(id).handle({ _tag: "Paused", millis: Number(millis) })
  ],
  [
    /^(n\d+) loses its connection with (n\d+)$/,
    (scripted, id, peer) => scripted.node(id).handle({ _tag: "PeerLost", peer: Build.id(peer) })
  ],
  [/^(n\d+) finishes (\d+) writes?$/, (scripted, id, count) => scripted.node(id).write(Number(count))],
  [/^(n\d+) takes a snapshot$/, (scripted, id) => void scripted.node(id).takeSnapshot()],
  [/^(n\d+) finishes its snapshot$/, (scripted, id) => scripted.node(id).finishSnapshot()],
  [/^(n\d+) crashes$/, (scripted, id) => scripted.node(id).crash(0)],
  [
    /^(n\d+) crashes, (\d+) writes? survives?$/,
    (scripted, id, count) => scripted.node(id).crash(Number(count))
  ],
  [
    /^(n\d+) crashes, its snapshot survives$/,
    (scripted, id) => scripted.node(id).crash(0, { keepsSnapshots: true })
  ],
  [/^(n\d+) restarts$/, (scripted, id) => scripted.cluster.restart(scripted.node(id))],
  [/^(\d+) ms pass$/, (scripted, millis) => void (scripted.cluster.nowMillis += Number(millis))],
  [/^deliver everything$/, (scripted) => scripted.deliver(scripted.cluster.inFlight)],
  [/^deliver (n\d+) -> (n\d+)$/, (scripted, from, to) => scripted.deliver(scripted.between(from, to))],
  [
    /^deliver (n\d+) -> (n\d+), only the (first|last)$/,
    (scripted, from, to, which) =>
      scripted.deliver(scripted.between(from, to).slice(...(which === "first" ? [0, 1] : [-1])))
  ],
  [
    /^deliver (n\d+) -> (n\d+) twice$/,
    (scripted, from, to) => scripted.deliverTwice(scripted.between(from, to))
  ],
  [/^lose everything$/, (scripted) => scripted.lose(scripted.cluster.inFlight)],
  [/^lose (n\d+) -> (n\d+)$/, (scripted, from, to) => scripted.lose(scripted.between(from, to))],
  [/^cut off ((?:n\d+ ?)+)$/, (scripted, ids) => scripted.cutOff(ids.split(" "))],
  [/^heal$/, (scripted) => scripted.cutOff([])],
  [/^let it run$/, (scripted) => scripted.letRun()],
  [/^show (n\d+)$/, (scripted, id) => scripted.trace.note(describeNode(scripted.node(id)))],
  [
    /^show all$/,
    (scripted) => scripted.cluster.nodes.forEach((node) => scripted.trace.note(describeNode(node)))
  ]
]

/** Is also called before each command and before each round of deliveries, when the last step is complete. */
export interface ScriptObserver extends Observer {
  readonly onStep: (scripted: ScriptedCluster) => void
}

/** The cluster of a script, and the state of its options. */
export class ScriptedCluster {
  trace = new Trace({ hasSlowDisks: false })
  private hasSlowDisks = false
  private readonly stored: Record<string, StoredState> = {}
  private built: PureCluster | undefined
  private planned: (() => PureCluster) | undefined
  /** Nodes that can reach only each other. */
  apart: ReadonlyArray<NodeId> = []
  /** The peers that were asked for a vote in a role; a fiber asks once, and again on request. */
  private readonly asked = new Set<string>()
  private readonly observer: ScriptObserver | undefined

  constructor(observer?: ScriptObserver) {
    this.observer = observer
  }

  /** Executes a command. Returns its trace. */
  play(line: string): ReadonlyArray<string> {
    for (const [pattern, perform] of commands) {
      const words = pattern.exec(line)?.slice(1)
      if (words === undefined) continue
      this.observer?.onStep(this)
      perform(this, ...words)
      this.runFibers()
      return this.trace.take()
    }
    throw new Error(`"${line}" is not a command; tools/scripted/scripts/README.md lists them`)
  }

  get cluster(): PureCluster {
    if (this.planned === undefined) throw new Error(`A script begins with "> cluster of 3"`)
    if (this.built === undefined) {
      this.built = this.planned()
      this.observer?.onStep(this)
    }
    return this.built
  }

  /** None before the first command that needs them, because their disks may still be described. */
  get nodes(): ReadonlyArray<SimulatedNode> {
    return this.built?.nodes ?? []
  }

  node(id: string | undefined): SimulatedNode {
    return this.cluster.node(id ?? "")
  }

  plan(voters: number, text: string): void {
    const options = text.split(",").map((option) => option.trim())
    const learners = options.find((option) => /^\d+ learners?$/.test(option))
    const kept = options.find((option) => /^keeps \d+ entr(y|ies)$/.test(option))
    const chunk = options.find((option) => /^chunks of \d+ bytes$/.test(option))
    this.hasSlowDisks = options.includes("slow disks")
    this.trace = new Trace({ hasSlowDisks: this.hasSlowDisks })
    const invariants: PureInvariants = new PureInvariants(() => this.cluster)
    this.planned = () =>
      new PureCluster({
        membership: Build.membership({ voters, learners: Number.parseInt(learners ?? "0") }),
        config: Build.config({
          preVote: !options.includes("no pre-vote"),
          checkQuorum: !options.includes("no check quorum"),
          snapshotTrailingEntries: Number(kept?.split(" ")[1] ?? 0),
          snapshotChunkBytes: Number(chunk?.split(" ")[2] ?? 1000),
          ...(options.includes("one entry a message") ? { maxAppendBytes: 1 } : undefined)
        }),
        stored: this.stored,
        jitter: () => 0,
        observers:
          this.observer === undefined ? [invariants, this.trace] : [invariants, this.trace, this.observer]
      })
  }

  store([id, term, votedFor, log]: ReadonlyArray<string>): void {
    if (this.built !== undefined)
      throw new Error(`The initial state of ${id} must come before other commands`)
    this.stored[id!] = {
      hardState: {
        currentTerm: Number(term) as Term,
        votedFor: votedFor === "none" ? null : Build.id(votedFor!)
      },
      base: Build.logBase(Build.start),
      blocks: Build.blocks(log === "empty" ? [] : log!.split(" ").map(Number)),
      committed: 0 as LogIndex
    }
  }

  timeOut(node: SimulatedNode): void {
    const { role } = node.state
    if (role._tag !== "Leader") {
      this.cluster.nowMillis = Math.max(this.cluster.nowMillis, role.electionDeadlineMillis)
    }
    node.handle({ _tag: "ElectionDue" })
  }

  /** Runs a whole election. The trace has only its result. */
  elect(node: SimulatedNode): void {
    this.trace.take()
    this.timeOut(node)
    this.letRun()
    const changes = this.trace.take().filter((line) => line.startsWith(`${node.id} is now the leader`))
    if (changes.length === 0) throw new Error(`${node.id} was not elected`)
    for (const change of changes) this.trace.note(change)
  }

  /** Time passes while one node remains the leader. The trace has changes, but no heartbeats. */
  leadUntil(leader: SimulatedNode, other: SimulatedNode): void {
    const { role } = other.state
    const until = role._tag === "Leader" ? this.cluster.nowMillis : role.electionDeadlineMillis
    while (this.cluster.nowMillis < until) {
      this.cluster.nowMillis = Math.min(until, this.cluster.nowMillis + 20)
      leader.handle({ _tag: "HeartbeatDue" })
      this.letRun()
    }
    const changes = this.trace.take().filter((line) => !line.includes(" -> "))
    for (const change of changes) this.trace.note(change)
    other.handle({ _tag: "ElectionDue" })
  }

  forgetAsked(node: SimulatedNode): void {
    for (const key of this.asked) if (key.startsWith(`${node.id} `)) this.asked.delete(key)
  }

  propose(node: SimulatedNode, texts: ReadonlyArray<string>): void {
    node.handle({ _tag: "Proposed", entries: texts.map(Build.command) })
  }

  replaceVoters(node: SimulatedNode, names: ReadonlyArray<string>): void {
    const mayRemove = node.state.membership.voters.map(({ id }) => id)
    const change = { _tag: "ReplaceVoters", voters: names.map(Build.id), mayRemove } as const
    node.handle({ _tag: "MembershipRequested", requestId: 1, change })
  }

  between(from: string | undefined, to: string | undefined): ReadonlyArray<Envelope> {
    return this.cluster.inFlight.filter((envelope) => envelope.from === from && envelope.to === to)
  }

  deliver(envelopes: ReadonlyArray<Envelope>): void {
    this.observer?.onStep(this)
    for (const envelope of envelopes) {
      this.cluster.deliver(envelope)
      this.runFibers()
    }
  }

  deliverTwice(envelopes: ReadonlyArray<Envelope>): void {
    for (const envelope of envelopes) this.cluster.deliver(envelope, { again: true })
    this.deliver(envelopes)
  }

  lose(envelopes: ReadonlyArray<Envelope>): void {
    for (const envelope of envelopes) this.cluster.drop(envelope)
  }

  cutOff(ids: ReadonlyArray<string>): void {
    this.apart = ids.map(Build.id)
  }

  /** Delivers messages until none is left. */
  letRun(): void {
    this.runFibers()
    for (let round = 0; this.cluster.inFlight.length > 0; round++) {
      if (round > 100) throw new Error("The nodes send messages without end")
      this.deliver(this.cluster.inFlight)
    }
  }

  private isCut({ from, to }: Envelope): boolean {
    return this.apart.includes(from) !== this.apart.includes(to)
  }

  /**
   * What happens without a command: instant disks finish their writes, and fibers send what the rules
   * request.
   */
  private runFibers(): void {
    for (const node of this.nodes) {
      while (!this.hasSlowDisks && node.isUp && hasWork(node)) {
        node.write(node.unwritten.length)
        node.finishSnapshot()
      }
      for (const voter of otherVoters(node.state)) this.askOnce(node, voter)
      for (const peer of replicationTargets(node.state)) {
        while (this.cluster.replicate(node, peer));
        this.cluster.sendSnapshot(node, peer)
      }
    }
    if (this.apart.length > 0) this.lose(this.cluster.inFlight.filter((envelope) => this.isCut(envelope)))
  }

  private askOnce(node: SimulatedNode, peer: NodeId): void {
    const { role } = node.state
    const attempt = role._tag === "PreCandidate" ? role.attempt : 1
    const key = `${node.id} ${roleName(node.state)} ${attempt} ${peer}`
    if (!this.asked.has(key) && this.cluster.ask(node, peer)) this.asked.add(key)
  }
}

/** Whether the disk has unfinished writes. */
const hasWork = (node: SimulatedNode): boolean =>
  node.unwritten.length > 0 || node.snapshots.unfinished.length > 0
