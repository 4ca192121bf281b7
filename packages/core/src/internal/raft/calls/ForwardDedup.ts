/**
 * Detects copies of forwarded commands, so that a message that arrives twice is accepted only once.
 *
 * Only the leader of the term in the message accepts a command. A node leads a term at most once, and never again
 * after a restart, so this state does not have to survive a restart. A refusal lets the sender retry elsewhere, so a
 * command may only be refused if it was certainly not accepted before. Otherwise there is no reply, and the sender's
 * call ends with `OutcomeUnknown`.
 */
import type { NodeId } from "../model/NodeId.ts"
import type { Term } from "../model/Term.ts"

export type Decision =
  /** It is new, and this node may accept it. */
  | "Accept"
  /** It was certainly never accepted by this node. */
  | "Refuse"
  /** It is a copy, or it is too old to decide. */
  | "Ignore"

/** Out-of-order ids that are remembered for each run of a sender and each term. Older ones count as copies. */
const windowSize = 100_000

/** The number of a sender's runs whose ids are remembered. All ids of earlier runs count as copies. */
const maxRuns = 4

/**
 * Each run of a node numbers its commands from a random start below 2^45. So two runs have the same `runOf` only once in
 * 8192 restarts. A run that passes a multiple of 2^32 counts as two.
 */
const runOf = (id: number): number => Math.floor(id / 2 ** 32)

/** The number of terms that are remembered. */
const maxTerms = 4

export class ForwardDedup {
  private readonly accepted = new Map<Term, Map<NodeId, AcceptedIds>>()
  /** Nothing is known about this term and earlier ones: this node may have led them and accepted commands. */
  private forgottenUpTo: Term

  /** `startTerm` is the term in which the process started. */
  constructor(startTerm: Term) {
    this.forgottenUpTo = startTerm
  }

  /** Checks one command. If the result is "Accept", the command counts as accepted from now on. */
  check(request: {
    readonly from: NodeId
    readonly requestId: number
    readonly term: Term
    readonly currentTerm: Term
    readonly isLeader: boolean
  }): Decision {
    const { from, requestId, term } = request
    if (term <= this.forgottenUpTo) return "Ignore"
    if (this.accepted.get(term)?.get(from)?.has(requestId) === true) return "Ignore"
    if (!request.isLeader || term !== request.currentTerm) return "Refuse"
    this.idsOf(term, from).add(requestId)
    return "Accept"
  }

  private idsOf(term: Term, from: NodeId): AcceptedIds {
    let bySender = this.accepted.get(term)
    if (bySender === undefined) {
      bySender = new Map()
      this.accepted.set(term, bySender)
      this.forget()
    }
    let ids = bySender.get(from)
    if (ids === undefined) bySender.set(from, (ids = new AcceptedIds()))
    return ids
  }

  private forget(): void {
    for (const term of this.accepted.keys()) {
      if (this.accepted.size <= maxTerms) return
      this.accepted.delete(term)
      this.forgottenUpTo = term
    }
  }
}

/** The accepted ids of a sender. The ids of its runs are far apart, in any order. */
class AcceptedIds {
  private readonly runs = new Map<number, IdsOfRun>()

  has(id: number): boolean {
    return this.runs.get(runOf(id))?.has(id) === true
  }

  add(id: number): void {
    let ids = this.runs.get(runOf(id))
    if (ids === undefined) {
      this.runs.set(runOf(id), (ids = new IdsOfRun()))
      Array.from(this.runs.values())
        .at(-1 - maxRuns)
        ?.close()
    }
    ids.add(id)
  }
}

/** A set of ids that arrive roughly in order: a range, and the ids outside it. */
class IdsOfRun {
  /** The range; empty at first. It only grows, also over ids that are too old to decide, so no accepted id is forgotten. */
  private first = 0
  private last = -1
  private readonly outOfOrder = new Set<number>()

  has(id: number): boolean {
    return (id >= this.first && id <= this.last) || this.outOfOrder.has(id)
  }

  add(id: number): void {
    if (this.last < this.first) this.first = this.last = id
    else if (id === this.last + 1) this.last = id
    else if (this.outOfOrder.add(id).size > windowSize) this.forgetOldest()
    while (this.outOfOrder.delete(this.last + 1)) this.last += 1
  }

  /** From now on all ids count as copies. */
  close(): void {
    this.first = 0
    this.last = Number.POSITIVE_INFINITY
    this.outOfOrder.clear()
  }

  /** The range passes the gap that a lost message has left. Otherwise the set would stay full, and this would run for each id. */
  private forgetOldest(): void {
    const [oldest] = this.outOfOrder
    this.outOfOrder.delete(oldest!)
    this.first = 0
    this.last = Math.max(this.last, oldest!)
  }
}
