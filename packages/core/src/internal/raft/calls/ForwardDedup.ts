/**
 * Detects duplicates of forwarded commands, so that a message that arrives twice is accepted only once.
 *
 * Only the leader of the term in the message accepts a command. A node leads a term at most once, and never
 * again after a restart, so this state does not have to survive a restart. A refusal lets the sender retry
 * elsewhere, so a command may be refused only if it has definitely never been accepted. Otherwise there is no
 * reply, and the sender's call fails with `OutcomeUnknown`.
 */
import type { NodeId } from "../model/NodeId.ts"
import type { Term } from "../model/Term.ts"

export type Decision =
  /** The command is new, and this node may accept it. */
  | "Accept"
  /** This node has definitely never accepted the command. */
  | "Refuse"
  /** The command is a duplicate, or too old to tell. */
  | "Ignore"

/**
 * How many out-of-order ids are remembered per term for each run of a sender. Older ids count as duplicates.
 */
const windowSize = 100_000

/** The number of a sender's runs whose ids are remembered. All ids from earlier runs count as duplicates. */
const maxRuns = 4

/** Each run of a node numbers its commands from a random start below this. */
export const runIdLimit = 2 ** 52

/**
 * If a new run has the same `runOf` as an earlier one in the term, the leader may ignore its commands until
 * the term ends. That happens to one pair of runs in 2^28. A run that crosses a multiple of 2^24 counts as
 * two.
 */
const runOf = (id: number): number => Math.floor(id / 2 ** 24)

/** The number of terms that are remembered. */
const maxTerms = 4

export class ForwardDedup {
  private readonly accepted = new Map<Term, Map<NodeId, AcceptedIds>>()
  /** Nothing is known about this term or earlier ones: this node may have led them and accepted commands. */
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

/** The ids accepted from one sender. Ids from different runs are far apart, and in no particular order. */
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
  /**
   * The range, initially empty. It only ever grows, absorbing ids that are too old to tell, so no accepted id
   * is forgotten.
   */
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

  /** From now on, all ids count as duplicates. */
  close(): void {
    this.first = 0
    this.last = Number.POSITIVE_INFINITY
    this.outOfOrder.clear()
  }

  /**
   * Extends the range across the gap left by a lost message. Otherwise the set would stay full, and this
   * would run for every id.
   */
  private forgetOldest(): void {
    const [oldest] = this.outOfOrder
    this.outOfOrder.delete(oldest!)
    this.first = 0
    this.last = Math.max(this.last, oldest!)
  }
}
