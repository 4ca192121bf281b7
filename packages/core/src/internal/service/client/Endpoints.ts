/**
 * Selects the node to which a client connects next, and how long it pauses before.
 *
 * It cycles through the configured endpoints, and follows redirects to the leader, also to addresses that
 * were not configured: the handshake checks that the node belongs to the right cluster. A redirect that
 * failed is ignored for a while, because the other nodes may reach an address that this client cannot.
 */
import type { ConnectFailed } from "../ports/RaftClientTransport.ts"
import { Unreachable } from "../../../RaftError.ts"

/** For how many failures per endpoint a failed redirect is ignored. */
const ignoredRounds = 2

/** Why a client has left a node. */
export interface Departure {
  readonly problem: string
  /**
   * "Down": it does not respond. "Leaderless": it knows of no leader. "Declined": it cannot serve for another
   * reason.
   */
  readonly state: "Down" | "Leaderless" | "Declined"
}

export class Endpoints {
  /**
   * The client could not reach the last leader, so its calls don't wait for dials to the next ones either. A
   * follower forwards them, until `LeaderSearch` gets through.
   */
  isLeaderHidden = false
  readonly configured: ReadonlyArray<string>
  private at = 0
  private hint: string | undefined
  /** The latest dial follows a redirect to an address that is not configured. */
  private isDetour = false
  /** How often a node was down. Used instead of a clock. */
  private outages = 0
  private readonly ignoredUntil = new Map<string, number>()
  /** Failures since a node last served the client, and how many of the latest ones were refusals. */
  private failures = 0
  private refusals = 0
  /** The last refusal since a node accepted a connection. */
  private refusal: string | undefined
  private lastProblem: string | undefined
  /** The node that last answered that it knows of no leader. */
  private leaderless: string | undefined
  /** The leader's last known address, and why the client could not connect to it. */
  private leaderAt: string | undefined
  private leaderProblem: string | undefined

  constructor(configured: ReadonlyArray<string>) {
    this.configured = configured
  }

  /**
   * The next endpoint to connect to: a redirect, else one that has just answered, else the next in the cycle.
   */
  next(answered?: string): string {
    const hint = this.hint
    this.hint = undefined
    this.isDetour = hint !== undefined && !this.configured.includes(hint)
    const endpoint = hint ?? answered ?? this.configured[this.at++ % this.configured.length] ?? ""
    // For a call whose timeout is shorter than that for connecting.
    this.lastProblem ??= `${endpoint} did not answer`
    return endpoint
  }

  /** The configured endpoints other than this one. The one that was down most recently comes last. */
  otherThan(endpoint: string): ReadonlyArray<string> {
    const rank = (other: string) => this.ignoredUntil.get(other) ?? 0
    return this.configured.filter((other) => other !== endpoint).toSorted((a, b) => rank(a) - rank(b))
  }

  /**
   * The pause before the next connection: none while there are nodes that were not tried in this round, and
   * twice as long after each round. A redirect at the end of the first round is still a part of it. There is
   * no pause either if the next endpoint is one that has just `answered`.
   */
  pauseMillis(firstMillis: number, maxMillis: number, answered?: string): number {
    if (answered !== undefined && (this.hint ?? answered) === answered) return 0
    const rounds = this.failures / this.configured.length
    if (rounds === 1 && this.hint !== undefined) return 0
    return rounds > 0 && Number.isInteger(rounds) ? Math.min(maxMillis, firstMillis * 2 ** (rounds - 1)) : 0
  }

  /** Where to look for a leader that advertises `leaderAt`, the likeliest address first. */
  findLeaderAddresses(leaderAt: string | null, current: string): ReadonlyArray<string> {
    const all = [...this.otherThan(current), current]
    if (leaderAt === null) return all
    return all.includes(leaderAt) ? [leaderAt] : [leaderAt, ...all]
  }

  forgetFailures(): void {
    this.failures = 0
  }

  /** A node has redirected the client to `endpoint`. Returns whether the redirect will be followed. */
  follow(endpoint: string): boolean {
    this.leaderless = undefined
    this.leaderAt = endpoint
    if (this.isLeaderHidden) return false
    const ignoredUntil = this.ignoredUntil.get(endpoint) ?? 0
    if (ignoredUntil > this.outages) {
      // Only a redirect leads to an address that was not configured. So it must be tried again even if no
      // other node is ever down.
      if (!this.configured.includes(endpoint)) this.ignoredUntil.set(endpoint, ignoredUntil - 1)
      return false
    }
    this.hint = endpoint
    return true
  }

  /**
   * The node at `current` has named another leader. Returns whether the client has somewhere better to go. A
   * leader without an address may be at any endpoint that was not tried yet.
   */
  leaveFor(leaderAt: string | null, current: string): boolean {
    this.isLeaderHidden ||=
      leaderAt === null
        ? this.failures + 1 >= this.configured.length
        : leaderAt === current || !this.follow(leaderAt)
    if (this.isLeaderHidden) this.leaderless = undefined
    return !this.isLeaderHidden
  }

  /** Returns whether all nodes have refused this client, so that waiting does not help. */
  cannotConnect({ endpoint, isRefusal, message }: ConnectFailed): boolean {
    if (isRefusal) this.refusal = message
    const refusals = isRefusal ? this.refusals + 1 : 0
    this.left(endpoint, { problem: message, state: "Down" }, false)
    // The node that has sent the client there can forward, so the round must not end before it is tried
    // again.
    if (this.isDetour) this.failures = Math.max(0, this.failures - 2)
    if (endpoint === this.leaderAt) this.leaderProblem = message
    // The next call asks all of them again.
    this.refusals = refusals % this.configured.length
    return refusals === this.configured.length
  }

  /** A node has accepted a connection, so redirects to it work. */
  connected(endpoint: string): void {
    this.ignoredUntil.delete(endpoint)
    this.refusal = undefined
  }

  /**
   * The error after waiting for `waitedMillis`. It is permanent if the only nodes that answer refuse the
   * client, as after the recovery of one node.
   */
  unreachable(waitedMillis: number, detail: string): Unreachable {
    const { refusal } = this
    return new Unreachable(
      refusal === undefined ? { waitedMillis, detail } : { waitedMillis: 0, detail: refusal }
    )
  }

  /** The client has left a node. If that had served it, earlier failures are forgotten. */
  left(endpoint: string, { problem, state }: Departure, hasServed: boolean): void {
    if (hasServed) {
      this.leaderless = this.leaderProblem = undefined
      this.ignoredUntil.delete(endpoint)
      if (this.configured.includes(endpoint)) this.at = this.configured.indexOf(endpoint) + 1
    }
    this.failures = hasServed ? 0 : this.failures + 1
    this.refusals = 0
    this.lastProblem = problem
    if (state === "Leaderless") this.leaderless = endpoint
    else if (this.leaderless === endpoint) this.leaderless = undefined
    if (state !== "Down") return
    // If it is the next one in the cycle, skip it.
    if (this.configured[this.at % this.configured.length] === endpoint) this.at += 1
    if (this.ignoredUntil.size > this.configured.length * 4) this.ignoredUntil.clear()
    this.ignoredUntil.set(endpoint, ++this.outages + ignoredRounds * this.configured.length)
  }

  /** Why requests fail. That other nodes cannot be reached is not the reason while one answers. */
  explain(problem = this.lastProblem ?? "no node has been contacted yet"): string {
    if (this.leaderless !== undefined)
      return `${this.leaderless} answers, but knows of no leader. Start the other nodes: a majority of the members must be up and connected. If this node is no longer a member, use other endpoints`
    return this.leaderProblem === undefined || this.leaderProblem === problem
      ? problem
      : `${problem}; the leader could not be reached: ${this.leaderProblem}`
  }
}
