/**
 * Remembers what has gone wrong while a client looked for a node, and words the error that its user gets when
 * a request times out. `Endpoints` reports the events. Nothing here affects which node the client dials.
 */
import type { ConnectFailed } from "../ports/RaftClientTransport.ts"
import { Unreachable } from "../../../RaftError.ts"

/** Why a client has left a node. */
export interface Departure {
  /** A description for error messages. */
  readonly problem: string
  /**
   * - "Down": the node does not respond.
   * - "Leaderless": it responds, but knows of no leader.
   * - "Declined": it cannot serve the client for another reason, for example because it is a follower.
   */
  readonly state: "Down" | "Leaderless" | "Declined"
}

export class Diagnosis {
  /** The message of the last refusal since a node accepted a connection. */
  private lastRefusal: string | undefined
  private lastProblem: string | undefined
  /** The node that last answered that it knows of no leader, until that is out of date. */
  private leaderlessEndpoint: string | undefined
  /** The address in the last redirect. */
  private leaderAt: string | undefined
  /** Why the client could not connect to the leader's address. */
  private leaderProblem: string | undefined

  /**
   * A call whose timeout is shorter than the connect timeout fails before the first dial does. Its error
   * should still name the node.
   */
  recordDial(endpoint: string): void {
    this.lastProblem ??= `${endpoint} did not answer`
  }

  recordConnectFailure({ endpoint, isRefusal, message }: ConnectFailed): void {
    if (isRefusal) this.lastRefusal = message
    if (endpoint === this.leaderAt) this.leaderProblem = message
  }

  recordConnected(): void {
    this.lastRefusal = undefined
  }

  /** Records that a node has named a leader, whether or not the client can reach it. */
  recordLeaderExists(): void {
    this.leaderlessEndpoint = undefined
  }

  /** Records that a node has given the leader's address. */
  recordRedirect(leaderAt: string): void {
    this.recordLeaderExists()
    this.leaderAt = leaderAt
  }

  /** Records that a node has served the client, so that earlier problems with the leader are out of date. */
  recordServed(): void {
    this.leaderlessEndpoint = undefined
    this.leaderProblem = undefined
  }

  recordDeparture(endpoint: string, { problem, state }: Departure): void {
    this.lastProblem = problem
    if (state === "Leaderless") this.leaderlessEndpoint = endpoint
    else if (this.leaderlessEndpoint === endpoint) this.leaderlessEndpoint = undefined
  }

  /**
   * The error for a request that no node has accepted within `waitedMillis`. If the only nodes that answer
   * refuse the client, as after a cluster was recovered from one node, it reports the refusal instead. Its
   * `waitedMillis` is then 0, which marks it as not retryable.
   */
  unreachable(waitedMillis: number, detail: string): Unreachable {
    const { lastRefusal } = this
    return new Unreachable(
      lastRefusal === undefined ? { waitedMillis, detail } : { waitedMillis: 0, detail: lastRefusal }
    )
  }

  /**
   * Tells the user why requests fail. A node that answers but knows of no leader takes precedence over
   * `problem`, which may only say that some other node is down.
   */
  explain(problem = this.lastProblem ?? "no node has been contacted yet"): string {
    if (this.leaderlessEndpoint !== undefined)
      return `${this.leaderlessEndpoint} answers, but knows of no leader. Start the other nodes: a majority of the members must be up and connected. If this node is no longer a member, use other endpoints`
    return this.leaderProblem === undefined || this.leaderProblem === problem
      ? problem
      : `${problem}; the leader could not be reached: ${this.leaderProblem}`
  }
}
