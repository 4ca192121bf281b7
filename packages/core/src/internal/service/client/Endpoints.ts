/**
 * Decides which node a client dials next, and how long it pauses first. It passes on what has gone wrong to a
 * `Diagnosis`, for the client's error messages. It does no I/O and reads no clock. Each `Dialer` has one
 * instance, to which the dialer's users report what happens.
 *
 * An _endpoint_ is the address at which a node listens for clients. The client cycles through the configured
 * endpoints. A _round_ is as many failures as there are configured endpoints, and the client pauses after
 * each round.
 *
 * A _redirect_ is a node's answer that gives the leader's address. The client follows it even to an address
 * that is not configured, which is safe because the handshake checks that the node belongs to the right
 * cluster. If the dial fails, redirects to that address are ignored for a while, because the other nodes may
 * reach an address that this client cannot.
 */
import type { ConnectFailed } from "../ports/RaftClientTransport.ts"
import { type Departure, Diagnosis } from "./Diagnosis.ts"

/**
 * Redirects to an address that was down are ignored until this many rounds of further outages have passed.
 */
const ignoredRounds = 2

/**
 * Bounds the memory for addresses that were down, of which redirects can name any number. With more than this
 * many for each configured endpoint, all are forgotten.
 */
const maxIgnoredPerEndpoint = 4

export class Endpoints {
  /**
   * Set when the client could not reach the leader, as behind a load balancer or a tunnel. Later leaders are
   * probably out of reach too, so the client follows no redirects, and lets a follower forward its commands.
   * Cleared when `LeaderSearch` reaches the leader, or when the follower does not forward.
   */
  isLeaderHidden = false
  readonly configured: ReadonlyArray<string>
  readonly diagnosis = new Diagnosis()

  /** Modulo the length of `configured`, the index of the next endpoint in the cycle. */
  private cycleIndex = 0
  /** The address from an accepted redirect, until `next` returns it. */
  private redirectTarget: string | undefined
  /** Whether the latest dial follows a redirect to an address that is not configured. */
  private isDialUnconfigured = false
  /** How often any node was found to be down. It serves as the clock for `ignoredUntil`. */
  private outages = 0
  /** For each address that was down, the value of `outages` from which redirects to it are followed again. */
  private readonly ignoredUntil = new Map<string, number>()
  /** Failed dials and departures since a node last served the client. They determine the pauses. */
  private failures = 0
  /** How many dials in a row a node has refused, for example because it belongs to another cluster. */
  private refusalsInARow = 0

  constructor(configured: ReadonlyArray<string>) {
    this.configured = configured
  }

  /**
   * Chooses the endpoint to connect to. The target of a redirect comes first. Then comes `ready`, an endpoint
   * whose handshake has already finished, and then the next one in the cycle.
   */
  next(ready?: string): string {
    const { redirectTarget } = this
    this.redirectTarget = undefined
    this.isDialUnconfigured = redirectTarget !== undefined && !this.configured.includes(redirectTarget)
    const endpoint = redirectTarget ?? ready ?? this.advanceCycle()
    this.diagnosis.recordDial(endpoint)
    return endpoint
  }

  private advanceCycle(): string {
    const endpoint = this.configured[this.cycleIndex % this.configured.length] ?? ""
    this.cycleIndex += 1
    return endpoint
  }

  /**
   * How long to pause before the next connection. There is a pause only at the end of a round. It is
   * `firstMillis` after the first round, and doubles with each further one. `ready` is as in `next`.
   */
  pauseMillis(firstMillis: number, maxMillis: number, ready?: string): number {
    const { redirectTarget } = this
    // A connection that is already open needs no pause, but only if `next` will choose it. Otherwise
    // redirects in a circle would be followed at full speed for as long as it lies unused.
    const isReadyNext = ready !== undefined && (redirectTarget === undefined || redirectTarget === ready)
    if (isReadyNext) return 0
    const rounds = this.failures / this.configured.length
    // A redirect from the last node of the first round still belongs to that round.
    if (rounds === 1 && redirectTarget !== undefined) return 0
    const isEndOfRound = rounds > 0 && Number.isInteger(rounds)
    return isEndOfRound ? Math.min(maxMillis, firstMillis * 2 ** (rounds - 1)) : 0
  }

  /** Begins a first round, so that all endpoints are tried before the next pause. */
  forgetFailures(): void {
    this.failures = 0
  }

  /** The configured endpoints other than this one. The one that was down most recently comes last. */
  otherThan(endpoint: string): ReadonlyArray<string> {
    const rank = (other: string) => this.ignoredUntil.get(other) ?? 0
    return this.configured.filter((other) => other !== endpoint).toSorted((a, b) => rank(a) - rank(b))
  }

  /**
   * Where to look for a leader that advertises `leaderAt`, the likeliest address first. If that address is
   * unknown or not configured, the leader may be behind any endpoint. That includes `current`, the one in
   * use, which may be a load balancer.
   */
  findLeaderAddresses(leaderAt: string | null, current: string): ReadonlyArray<string> {
    const all = [...this.otherThan(current), current]
    if (leaderAt === null) return all
    return all.includes(leaderAt) ? [leaderAt] : [leaderAt, ...all]
  }

  /** Records a redirect to `endpoint`, and returns whether `next` will follow it. */
  followRedirect(endpoint: string): boolean {
    this.diagnosis.recordRedirect(endpoint)
    if (this.isLeaderHidden) return false
    const ignoredUntil = this.ignoredUntil.get(endpoint) ?? 0
    if (ignoredUntil > this.outages) {
      // The cycle never leads to an address that is not configured, and `outages` stands still while no other
      // node is down. So each ignored redirect shortens the wait, or the address might never be tried again.
      if (!this.configured.includes(endpoint)) this.ignoredUntil.set(endpoint, ignoredUntil - 1)
      return false
    }
    this.redirectTarget = endpoint
    return true
  }

  /**
   * Called when the node at `current` has refused a call and named another leader. Returns whether the client
   * should leave to look for that leader. If not, the leader counts as hidden from now on.
   */
  decideToLeave(leaderAt: string | null, current: string): boolean {
    if (!this.isLeaderHidden) this.isLeaderHidden = !this.headForLeader(leaderAt, current)
    if (this.isLeaderHidden) this.diagnosis.recordLeaderExists()
    return !this.isLeaderHidden
  }

  /** Follows the redirect if it is usable. Returns whether there is an address left to try for the leader. */
  private headForLeader(leaderAt: string | null, current: string): boolean {
    // A leader without a known address may be at any endpoint that this round has not tried yet.
    if (leaderAt === null) return this.failures + 1 < this.configured.length
    // The leader's address has led to this follower, as a load balancer's can.
    if (leaderAt === current) return false
    return this.followRedirect(leaderAt)
  }

  /**
   * Records a failed dial. Returns whether all nodes have refused this client, so that waiting does not help.
   */
  recordConnectFailure(error: ConnectFailed): boolean {
    const { endpoint, isRefusal, message } = error
    // Count first, because `recordDeparture` resets the count.
    const refusalsInARow = isRefusal ? this.refusalsInARow + 1 : 0
    const hasServed = false
    this.recordDeparture(endpoint, { problem: message, state: "Down" }, hasServed)
    this.diagnosis.recordConnectFailure(error)
    // The follower that has redirected the client can forward its commands, so the round must not end before
    // it is tried again. Take back two failures: this dial, and the departure from the follower.
    if (this.isDialUnconfigured) this.failures = Math.max(0, this.failures - 2)
    // Once all nodes have refused, the count returns to 0, so that the next call asks all of them again.
    this.refusalsInARow = refusalsInARow % this.configured.length
    return refusalsInARow === this.configured.length
  }

  /** Records that a node has accepted a connection, so that redirects to it are followed again. */
  recordConnected(endpoint: string): void {
    this.ignoredUntil.delete(endpoint)
    this.diagnosis.recordConnected()
  }

  /**
   * Records that the client has left a node. If the node had served the client, earlier failures are
   * forgotten, and the cycle continues after that node.
   */
  recordDeparture(endpoint: string, departure: Departure, hasServed: boolean): void {
    if (hasServed) {
      this.diagnosis.recordServed()
      this.ignoredUntil.delete(endpoint)
      if (this.configured.includes(endpoint)) this.cycleIndex = this.configured.indexOf(endpoint) + 1
    }
    this.failures = hasServed ? 0 : this.failures + 1
    this.refusalsInARow = 0
    this.diagnosis.recordDeparture(endpoint, departure)
    if (departure.state === "Down") this.recordOutage(endpoint)
  }

  /**
   * Skips an endpoint that is down if it is the next in the cycle, and ignores redirects to it for a while.
   */
  private recordOutage(endpoint: string): void {
    const { configured, ignoredUntil } = this
    if (configured[this.cycleIndex % configured.length] === endpoint) this.cycleIndex += 1
    if (ignoredUntil.size > configured.length * maxIgnoredPerEndpoint) ignoredUntil.clear()
    this.outages += 1
    ignoredUntil.set(endpoint, this.outages + ignoredRounds * configured.length)
  }
}
