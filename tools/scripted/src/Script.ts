/**
 * Plays scripts. A script is a text that describes a scenario of a Raft cluster, step by step:
 *
 * ```text
 * Three nodes elect a leader.
 * > cluster of 3
 * > n1 is elected
 *   n1 is now the leader in term 1
 * ```
 *
 * A line that begins with `> ` is a _command_. The indented lines under it are its _trace_, which says what
 * the nodes did in response. Everything else is prose. The scripts in `tools/scripted/scripts` are tests of
 * the Raft rules, and the README there explains each command. The learn page (apps/learn) plays scripts too.
 *
 * A script runs on a `PureCluster`, so no message is delivered and no timer fires without a command. Only two
 * things happen by themselves: disks finish their writes at once, unless the cluster has the option `slow
 * disks`, and nodes send the messages that are due. An unknown command throws, and so does a violation of
 * `PureInvariants`.
 */
import type { StoredState } from "@effect-raft/core/RaftStorage"
import { otherVoters, replicationTargets } from "@effect-raft/core/internal/raft/consensus/NodeState"
import { isQuorum } from "@effect-raft/core/internal/raft/consensus/Quorum"
import type { LogIndex, Term } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"
import * as Build from "./Build.ts"
import { type Envelope, type Observer, PureCluster, roleAndTerm } from "./PureCluster.ts"
import { PureInvariants } from "./PureInvariants.ts"
import type { SimulatedNode } from "./SimulatedNode.ts"
import { describeNode, Trace } from "./Trace.ts"

/**
 * Runs a script, and returns its text with the old traces replaced by new ones. A test compares the result
 * with the original text.
 */
export const run = (text: string): string => {
  const scripted = new ScriptedCluster()
  const lines: Array<string> = []
  for (const line of text.split("\n")) {
    const isOldTrace = line.startsWith("  ")
    if (isOldTrace) continue
    lines.push(line)
    if (line.startsWith("> ")) {
      const trace = scripted.play(line.slice("> ".length).trim())
      lines.push(...trace.map((traceLine) => `  ${traceLine}`))
    }
  }
  return lines.join("\n")
}

/**
 * A kind of command: its pattern, and a function that performs it with the groups that the pattern has
 * captured.
 */
type Command = readonly [
  pattern: RegExp,
  perform: (scripted: ScriptedCluster, ...groups: ReadonlyArray<string>) => void
]

const commands: ReadonlyArray<Command> = [
  // Setting up the cluster
  [
    /^cluster of (\d+)((?:,? [^,]+)*)$/,
    (scripted, voters, options) => scripted.configure(Number(voters), options ?? "")
  ],
  [
    /^(n\d+) has term (\d+), vote (n\d+|none), log (.*)$/,
    (scripted, id, term, votedFor, log) => scripted.setInitialDisk(id, { term, votedFor, log })
  ],

  // Elections
  [/^(n\d+) times out$/, (scripted, id) => scripted.timeOut(scripted.node(id))],
  [/^(n\d+) is elected$/, (scripted, id) => scripted.elect(scripted.node(id))],
  [
    /^(n\d+) sends heartbeats until (n\d+) times out$/,
    (scripted, id, other) => scripted.sendHeartbeatsUntilTimeout(scripted.node(id), scripted.node(other))
  ],
  [/^(n\d+) misses its heartbeats$/, (scripted, id) => scripted.missHeartbeats(scripted.node(id))],
  [/^(n\d+) asks again for votes$/, (scripted, id) => scripted.forgetVoteRequests(scripted.node(id))],

  // Requests of clients and operators
  [/^(n\d+) proposes (.+)$/, (scripted, id, texts) => scripted.propose(scripted.node(id), texts.split(" "))],
  [
    /^(n\d+) makes ((?:n\d+ ?)+) the voters$/,
    (scripted, id, names) => scripted.replaceVoters(scripted.node(id), names.split(" "))
  ],
  [
    /^(n\d+) reads (\d+)$/,
    (scripted, id, readId) => scripted.node(id).handle({ _tag: "ReadsRequested", readIds: [Number(readId)] })
  ],

  // Other timers, and reports to a node
  [/^(n\d+) asks again where to read$/, (scripted, id) => scripted.node(id).handle({ _tag: "ReadRetryDue" })],
  [/^(n\d+) sends heartbeats$/, (scripted, id) => scripted.node(id).handle({ _tag: "HeartbeatDue" })],
  // Without this command, a node takes a jump of the clock for a time in which its peers were silent.
  [
    /^(n\d+) notices a pause of (\d+) ms$/,
    (scripted, id, millis) => scripted.node(id).handle({ _tag: "Paused", millis: Number(millis) })
  ],
  [
    /^(n\d+) loses its connection with (n\d+)$/,
    (scripted, id, peer) => scripted.node(id).handle({ _tag: "PeerLost", peer: Build.id(peer) })
  ],

  // Disks and crashes. The first argument of `crash` is how many unfinished writes still reach the disk.
  [/^(n\d+) finishes (\d+) writes?$/, (scripted, id, count) => scripted.node(id).finishWrites(Number(count))],
  [
    /^(n\d+) takes a snapshot$/,
    (scripted, id) => {
      scripted.node(id).takeSnapshot()
    }
  ],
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

  // The clock
  [
    /^(\d+) ms pass$/,
    (scripted, millis) => {
      scripted.cluster.nowMillis += Number(millis)
    }
  ],

  // The network
  [/^deliver everything$/, (scripted) => scripted.deliver(scripted.cluster.inFlight)],
  [/^deliver (n\d+) -> (n\d+)$/, (scripted, from, to) => scripted.deliver(scripted.inFlight(from, to))],
  [
    /^deliver (n\d+) -> (n\d+), only the (first|last)$/,
    (scripted, from, to, which) => {
      const envelopes = scripted.inFlight(from, to)
      scripted.deliver(which === "first" ? envelopes.slice(0, 1) : envelopes.slice(-1))
    }
  ],
  [
    /^deliver (n\d+) -> (n\d+) twice$/,
    (scripted, from, to) => scripted.deliverTwice(scripted.inFlight(from, to))
  ],
  [/^lose everything$/, (scripted) => scripted.lose(scripted.cluster.inFlight)],
  [/^lose (n\d+) -> (n\d+)$/, (scripted, from, to) => scripted.lose(scripted.inFlight(from, to))],
  [
    /^lose messages ((?:\d+ ?)+)$/,
    (scripted, positions) => scripted.lose(scripted.inFlightAt(positions.split(" ").map(Number)))
  ],
  [/^cut off ((?:n\d+ ?)+)$/, (scripted, ids) => scripted.cutOff(ids.split(" "))],
  [/^heal$/, (scripted) => scripted.cutOff([])],
  [/^let it run$/, (scripted) => scripted.deliverUntilQuiet()],

  // Showing the state of nodes in the trace
  [/^show (n\d+)$/, (scripted, id) => scripted.trace.note(describeNode(scripted.node(id)))],
  [
    /^show all$/,
    (scripted) => scripted.cluster.nodes.forEach((node) => scripted.trace.note(describeNode(node)))
  ]
]

/**
 * An observer that also learns where one step of a script ends and the next begins, as an animation needs to.
 */
export interface ScriptObserver extends Observer {
  /** Called before each command, before each round of deliveries, and when the nodes have been created. */
  readonly onStep: (scripted: ScriptedCluster) => void
}

/** The heartbeat interval of `Build.config`. */
const heartbeatIntervalMillis = 20

/**
 * If messages are still in flight after this many rounds of deliveries, the nodes are assumed to be in a
 * loop.
 */
const maxDeliveryRounds = 100

/**
 * The cluster of one script. Call `play` with each command; most other methods implement the table
 * `commands`.
 *
 * The nodes are created lazily. The command `cluster of 3` only sets the options, because the next commands
 * may still describe the initial contents of the disks. The first command that needs the nodes creates them.
 */
export class ScriptedCluster {
  /** Collects the trace of the current command. */
  trace = new Trace({ hasSlowDisks: false })
  /**
   * The nodes on one side of a network partition, which can reach only each other. Empty if there is none.
   */
  cutOffNodes: ReadonlyArray<NodeId> = []
  private hasSlowDisks = false
  private readonly initialDisks: Record<string, StoredState> = {}
  /** Set by the command `cluster of …`. */
  private createCluster: (() => PureCluster) | undefined
  /** Set on the first use of `cluster`. */
  private createdCluster: PureCluster | undefined
  /** A key for each vote request that was sent and must not be repeated. See `requestVoteOnce`. */
  private readonly sentVoteRequests = new Set<string>()
  private readonly observer: ScriptObserver | undefined

  constructor(observer?: ScriptObserver) {
    this.observer = observer
  }

  /** Executes a command, which is given without its `> `, and returns its trace. */
  play(line: string): ReadonlyArray<string> {
    for (const [pattern, perform] of commands) {
      const groups = pattern.exec(line)?.slice(1)
      if (groups === undefined) continue
      this.observer?.onStep(this)
      perform(this, ...groups)
      this.runBackgroundWork()
      return this.trace.take()
    }
    throw new Error(`"${line}" is not a command; tools/scripted/scripts/README.md lists them`)
  }

  /** The cluster, which is created on first use. */
  get cluster(): PureCluster {
    if (this.createCluster === undefined) throw new Error(`A script begins with "> cluster of 3"`)
    if (this.createdCluster === undefined) {
      this.createdCluster = this.createCluster()
      this.observer?.onStep(this)
    }
    return this.createdCluster
  }

  /** The nodes, or none if they have not been created yet. Unlike `cluster`, this does not create them. */
  get nodes(): ReadonlyArray<SimulatedNode> {
    return this.createdCluster?.nodes ?? []
  }

  node(id: string): SimulatedNode {
    return this.cluster.node(id)
  }

  /** Prepares a cluster. `optionsText` is the rest of the command, such as ", 1 learner, slow disks". */
  configure(voters: number, optionsText: string): void {
    const options = optionsText.split(",").map((option) => option.trim())
    /** The number that `pattern` captures in the first option that it matches. */
    const numberIn = (pattern: RegExp): number | undefined => {
      const match = options.map((option) => pattern.exec(option)).find((result) => result !== null)
      return match === undefined ? undefined : Number(match[1])
    }
    this.hasSlowDisks = options.includes("slow disks")
    this.trace = new Trace({ hasSlowDisks: this.hasSlowDisks })
    const invariants: PureInvariants = new PureInvariants(() => this.cluster)
    this.createCluster = () =>
      new PureCluster({
        membership: Build.membership({ voters, learners: numberIn(/^(\d+) learners?$/) ?? 0 }),
        config: Build.config({
          preVote: !options.includes("no pre-vote"),
          checkQuorum: !options.includes("no check quorum"),
          snapshotTrailingEntries: numberIn(/^keeps (\d+) entr(?:y|ies)$/) ?? 0,
          // A simulated snapshot has about two bytes for each entry, so by default it fits into one chunk.
          snapshotChunkBytes: numberIn(/^chunks of (\d+) bytes$/) ?? 1000,
          // An append carries one entry even if that exceeds the limit, so this limit allows exactly one.
          ...(options.includes("one entry a message") ? { maxAppendBytes: 1 } : undefined)
        }),
        stored: this.initialDisks,
        // Nothing is random, so that a script always has the same trace.
        jitter: () => 0,
        observers:
          this.observer === undefined ? [invariants, this.trace] : [invariants, this.trace, this.observer]
      })
  }

  /**
   * Sets what a node finds on its disk when it is created. `log` is "empty", or its entries' terms, as in "1
   * 1 2".
   */
  setInitialDisk(id: string, { term, votedFor, log }: Record<"term" | "votedFor" | "log", string>): void {
    if (this.createdCluster !== undefined)
      throw new Error(`The initial state of ${id} must come before other commands`)
    this.initialDisks[id] = {
      hardState: {
        currentTerm: Number(term) as Term,
        votedFor: votedFor === "none" ? null : Build.id(votedFor)
      },
      base: Build.logBase(Build.beforeFirstEntry),
      blocks: Build.blocks(log === "empty" ? [] : log.split(" ").map(Number)),
      committed: 0 as LogIndex
    }
  }

  private advanceToElectionDeadline({ state: { role } }: SimulatedNode): void {
    if (role._tag !== "Leader")
      this.cluster.nowMillis = Math.max(this.cluster.nowMillis, role.electionDeadlineMillis)
  }

  /** Advances the clock to the node's election deadline, if it has one, and fires its election timer. */
  timeOut(node: SimulatedNode): void {
    this.advanceToElectionDeadline(node)
    // A node that has followed its leader again since its last timeout is in the same term and attempt as
    // then, so its new requests would be taken for repetitions.
    this.forgetVoteRequests(node)
    node.handle({ _tag: "ElectionDue" })
  }

  /**
   * Runs a whole election, and throws unless the node wins it. The trace keeps only the line that says so.
   */
  elect(node: SimulatedNode): void {
    // Discard any earlier lines, so that only this election is searched below.
    this.trace.take()
    this.timeOut(node)
    this.deliverUntilQuiet()
    const victories = this.trace.take().filter((line) => line.startsWith(`${node.id} is now the leader`))
    if (victories.length === 0) throw new Error(`${node.id} was not elected`)
    for (const line of victories) this.trace.note(line)
  }

  /**
   * Advances the clock to the current election deadline of `other`, and then fires that node's election
   * timer. Meanwhile, `leader` sends its heartbeats and all messages are delivered. The trace omits those
   * messages.
   */
  sendHeartbeatsUntilTimeout(leader: SimulatedNode, other: SimulatedNode): void {
    const { role } = other.state
    const deadlineMillis = role._tag === "Leader" ? this.cluster.nowMillis : role.electionDeadlineMillis
    while (this.cluster.nowMillis < deadlineMillis) {
      this.cluster.nowMillis = Math.min(deadlineMillis, this.cluster.nowMillis + heartbeatIntervalMillis)
      leader.handle({ _tag: "HeartbeatDue" })
      this.deliverUntilQuiet()
    }
    const linesWithoutMessages = this.trace.take().filter((line) => !line.includes(" -> "))
    for (const line of linesWithoutMessages) this.trace.note(line)
    other.handle({ _tag: "ElectionDue" })
  }

  /**
   * Advances the clock to the node's election deadline, as if only this node had missed its heartbeats. A
   * leader that reaches a majority sends the last of those heartbeats, and the node's copy is lost.
   *
   * All nodes share the clock, so `timeOut` alone makes the leader look silent to every follower.
   */
  missHeartbeats(node: SimulatedNode): void {
    this.advanceToElectionDeadline(node)
    for (const leader of this.nodes.filter((each) => this.leadsMajority(each))) {
      // The earlier heartbeats are left out, and so are their replies. The pause keeps the leader from
      // stepping down for lack of them.
      leader.handle({ _tag: "Paused", millis: this.cluster.nowMillis })
      leader.handle({ _tag: "HeartbeatDue" })
      this.runBackgroundWork()
      this.lose(this.inFlight(leader.id, node.id))
    }
  }

  private leadsMajority({ id, isUp, state }: SimulatedNode): boolean {
    const isReachable = (to: NodeId) => this.node(to).isUp && !this.crossesPartition({ from: id, to })
    return isUp && state.role._tag === "Leader" && isQuorum(state, isReachable)
  }

  /** Forgets which vote requests the node has sent, so that it repeats those that are still due. */
  forgetVoteRequests(node: SimulatedNode): void {
    for (const key of this.sentVoteRequests)
      if (key.startsWith(`${node.id} `)) this.sentVoteRequests.delete(key)
  }

  propose(node: SimulatedNode, texts: ReadonlyArray<string>): void {
    node.handle({ _tag: "Proposed", entries: texts.map(Build.command) })
  }

  /** Asks the node to make exactly these members the voters, with permission to remove any current voter. */
  replaceVoters(node: SimulatedNode, names: ReadonlyArray<string>): void {
    const mayRemove = node.state.membership.voters.map(({ id }) => id)
    const change = { _tag: "ReplaceVoters", voters: names.map(Build.id), mayRemove } as const
    node.handle({ _tag: "MembershipRequested", requestId: 1, change })
  }

  /** The messages that are on their way from one node to another, oldest first. */
  inFlight(from: string, to: string): ReadonlyArray<Envelope> {
    return this.cluster.inFlight.filter((envelope) => envelope.from === from && envelope.to === to)
  }

  /** The messages at these positions among all that are on their way. The oldest has position 1. */
  inFlightAt(positions: ReadonlyArray<number>): ReadonlyArray<Envelope> {
    const { inFlight } = this.cluster
    return positions.map((position) => {
      const envelope = inFlight[position - 1]
      if (envelope === undefined)
        throw new Error(`There is no message ${position}, because ${inFlight.length} are in transit`)
      return envelope
    })
  }

  /** Delivers these messages in order, as one round. The replies to them stay in flight. */
  deliver(envelopes: ReadonlyArray<Envelope>): void {
    this.observer?.onStep(this)
    for (const envelope of envelopes) {
      this.cluster.deliver(envelope)
      this.runBackgroundWork()
    }
  }

  /** Delivers all these messages, and then all of them again, as if the network had duplicated them. */
  deliverTwice(envelopes: ReadonlyArray<Envelope>): void {
    for (const envelope of envelopes) this.cluster.deliver(envelope, { staysInFlight: true })
    this.deliver(envelopes)
  }

  lose(envelopes: ReadonlyArray<Envelope>): void {
    for (const envelope of envelopes) this.cluster.drop(envelope)
  }

  /** Separates these nodes from all others. This replaces any earlier partition. */
  cutOff(ids: ReadonlyArray<string>): void {
    this.cutOffNodes = ids.map(Build.id)
  }

  /** Delivers messages, and the replies to them, until none is left. */
  deliverUntilQuiet(): void {
    this.runBackgroundWork()
    for (let round = 0; this.cluster.inFlight.length > 0; round++) {
      if (round > maxDeliveryRounds) throw new Error("The nodes send messages without end")
      this.deliver(this.cluster.inFlight)
    }
  }

  private crossesPartition({ from, to }: Pick<Envelope, "from" | "to">): boolean {
    return this.cutOffNodes.includes(from) !== this.cutOffNodes.includes(to)
  }

  /**
   * Does what needs no command. Disks that are not slow finish their writes, each node sends the vote
   * requests, appends and snapshot chunks that are due, and messages that would cross the partition are
   * lost.
   */
  private runBackgroundWork(): void {
    for (const node of this.nodes) {
      // A finished write or snapshot is an event for the node, which may respond with another write.
      while (!this.hasSlowDisks && node.isUp && hasUnfinishedDiskWork(node)) {
        node.finishWrites(node.unwritten.length)
        node.finishSnapshot()
      }
      for (const voter of otherVoters(node.state)) this.requestVoteOnce(node, voter)
      for (const peer of replicationTargets(node.state)) {
        this.sendDueAppends(node, peer)
        this.cluster.sendSnapshot(node, peer)
      }
    }
    if (this.cutOffNodes.length > 0)
      this.lose(this.cluster.inFlight.filter((envelope) => this.crossesPartition(envelope)))
  }

  private sendDueAppends(node: SimulatedNode, peer: NodeId): void {
    let hasSent = true
    while (hasSent) hasSent = this.cluster.replicate(node, peer)
  }

  /**
   * Sends the node's vote or pre-vote request to `peer`, at most once in each election. A real node repeats
   * an unanswered request on its own, but in a script that takes the command `n1 asks again for votes`.
   */
  private requestVoteOnce(node: SimulatedNode, peer: NodeId): void {
    const { role } = node.state
    // A pre-vote does not raise the term, so only the attempt distinguishes one round of pre-votes from the
    // next.
    const attempt = role._tag === "PreCandidate" ? role.attempt : 1
    const key = `${node.id} ${roleAndTerm(node.state)} ${attempt} ${peer}`
    if (this.sentVoteRequests.has(key)) return
    const wasSent = this.cluster.requestVote(node, peer)
    if (wasSent) this.sentVoteRequests.add(key)
  }
}

const hasUnfinishedDiskWork = (node: SimulatedNode): boolean =>
  node.unwritten.length > 0 || node.snapshots.unfinished.length > 0
