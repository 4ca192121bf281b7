/**
 * The path of a proposal before it reaches Raft. It is checked, it waits until its machine exists, and it is
 * offered to the log.
 */
import * as Effect from "effect/Effect"
import { CommandFailed, MachineNotActive, NotLeader, type SpecificReason } from "../../../RaftError.ts"
import type { ForwardingApplication } from "../../raft/calls/Forwarding.ts"
import type { CheckedEntry, ForwardingNode, Outcome, Proposal } from "../../raft/calls/Proposals.ts"
import { CommandCost } from "../../raft/calls/CommandCost.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import { hasCommand } from "../replica/Commands.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import { toPayload } from "../model/UpgradeEntry.ts"
import type { Offer } from "../../raft/node/LogAdmission.ts"
import * as ProposalCheck from "../replica/ProposalCheck.ts"
import { encodeApplied } from "../replica/Replies.ts"
import type { Reply } from "../sessions/EntryResult.ts"
import type { Host } from "./Host.ts"
import { decodeReason, encodeReason } from "../errors/Forwarded.ts"
import { Kind } from "../model/EntryKinds.ts"
import * as Spans from "../../raft/model/Spans.ts"
import { findCommand } from "../model/Envelope.ts"

export interface MachineCalls
  extends
    Pick<ForwardingNode<Reply, SpecificReason>, "forward" | "propose">,
    Pick<Steps, "check" | "queued"> {
  readonly forwarding: ForwardingApplication
  /**
   * Proposes entries in one turn, and reports the outcome of each, by its position, as soon as it is known.
   */
  readonly proposeAll: (
    entries: ReadonlyArray<CheckedEntry>,
    report: (position: number, outcome: Outcome<Reply, SpecificReason>) => void
  ) => Effect.Effect<void>
}

/** The steps in front of the log, which a kind of machine may wrap. */
export interface Steps {
  /**
   * Validates and decodes a proposal, or returns why it is refused. Call it before `propose`. `from` has
   * forwarded it.
   */
  readonly check: (proposal: Proposal, from?: NodeId) => Proposal | SpecificReason
  /** Delays the first calls of a machine until it can take them. */
  readonly afterCreation: <A, E>(
    entry: CheckedEntry | undefined,
    call: () => Effect.Effect<A, E>
  ) => Effect.Effect<A, E>
  /** The part of `offer` that refuses the entries of a machine that does not exist. */
  readonly checkMachine: Offer
  readonly offer: Offer
  /** The number of commands that wait in front of the log. */
  readonly queued: () => number
}

export const makeSteps = (node: Host): Steps => {
  const { admission, applier, calls, config, proposals, replicas } = node

  /** Why the machine of an entry does not exist. Only the leader knows whether all members have it. */
  const checkMachine = ({ kind, machine: id }: CheckedEntry): SpecificReason | undefined => {
    const replica = replicas.get(id!)
    if (replica === undefined) return undefined
    const { lifecycle, machine } = replica
    if (lifecycle() === "Present") return undefined
    if (lifecycle() === "Removed") return replica.checkRemoved()
    const state = node.state()
    if (!admission.isWaiting(replica)) return undefined
    // An entry that is not applied yet may have created the machine.
    if (state.role._tag !== "Leader" || applier.appliedIndex() < state.role.termStartIndex)
      return new NotLeader({ leader: state.role._tag === "Leader" ? null : NodeState.leaderOf(state) })
    const lacking = admission.lacking(machine)
    if (lacking.length > 0) return new MachineNotActive({ machine: machine.name, isRemoved: false, lacking })
    // `afterCreation` has failed, and this entry would create the machine at version 0.
    return machine.firstVersion > 0 && kind !== Kind.Upgrade ? new NotLeader({ leader: null }) : undefined
  }

  /**
   * Only calls wait for room. Other entries, such as the end of a job's attempt, are few and keep the system
   * alive.
   */
  const offer: Offer = (proposal) =>
    checkMachine(proposal) ??
    (proposal.kind === "Command" ||
    proposal.kind === Kind.Session ||
    (proposal.kind === Kind.Schedule && hasCommand(proposal))
      ? calls.offer(proposal)
      : calls.offerAtOnce(proposal))

  /** If the earlier versions of a machine were deleted, its first calls wait for an `Upgrade`. */
  const afterCreation: Steps["afterCreation"] = (entry, call) =>
    Effect.suspend(() => {
      const replica = entry && replicas.get(entry.machine!)
      if (
        replica?.lifecycle() !== "Absent" ||
        replica.machine.firstVersion === 0 ||
        entry!.kind === Kind.Upgrade
      )
        return call()
      const { firstVersion, id } = replica.machine
      const creation = calls.submit(
        { kind: Kind.Upgrade, machine: id, payload: toPayload(firstVersion) },
        offer
      )
      // If the creation fails, the call is refused too.
      return Effect.flatMap(Effect.result(proposals.await(creation)), call)
    })

  const check = ProposalCheck.make(node.owner.nodeId, config, replicas)
  return { check, afterCreation, checkMachine, offer, queued: () => calls.queue.size }
}

export const make = Effect.fnUntraced(function* (node: Host, { afterCreation, check, offer, queued }: Steps) {
  const { proposals, replicas } = node
  const { forward } = node.calls
  const crons = new CommandCost("a cron", true)
  const submit = (entry: CheckedEntry) =>
    node.calls.submit(
      entry.kind === Kind.Schedule && entry.cost === undefined ? { ...entry, cost: crons } : entry,
      offer
    )
  const replicaOf = ({ machine }: CheckedEntry) => replicas.get(machine!)!
  const tracer = yield* Effect.withFiberSucceed(({ cache }) => cache.tracer)
  const attributes = { "raft.group": node.owner.groupId, "raft.node": node.owner.nodeId }

  /**
   * Records a span for each proposal that belongs to a trace, from its arrival at this node until the call
   * ends. Its `parent` is the span of the caller, which may be in another process. The tracer is the one with
   * which the node is provided.
   */
  const propose: MachineCalls["propose"] = (entry, parent) => {
    const call = afterCreation(entry, () => proposals.await(submit(entry)))
    if (parent === undefined || tracer === undefined) return call
    // A proposal without a command opens, keeps or closes a session.
    const step = findCommand(entry) === undefined ? "session" : "apply"
    return call.pipe(
      Effect.tap(({ index, term }) => Effect.annotateCurrentSpan({ "raft.index": index, "raft.term": term })),
      Effect.withSpan(
        Spans.nameOf(replicaOf(entry).machine.name, step),
        { parent, kind: "server", attributes },
        { captureStackTrace: false }
      ),
      Effect.withTracer(tracer)
    )
  }

  const proposeAll: MachineCalls["proposeAll"] = (entries, report) =>
    afterCreation(entries[0], () => proposals.awaitEach(entries.map(submit), report))

  const machineCalls: MachineCalls = {
    propose,
    proposeAll,
    check,
    forward: (leader, term, proposal) =>
      Effect.mapError(forward(leader, term, proposal), (reason) => {
        if (reason._tag !== "MachineNotActive") return reason
        // A leader that lacks the machine knows only its id.
        const { isRemoved, lacking } = reason
        return new MachineNotActive({ machine: replicaOf(proposal).machine.name, isRemoved, lacking })
      }),
    forwarding: {
      propose: (proposal, from, caller) => {
        const checked = check(proposal, from)
        if ("_tag" in checked) return Effect.fail(checked)
        return Effect.flatMap(propose(checked, caller), (applied) => {
          const reply = encodeApplied(replicaOf(checked).machine, applied)
          return reply instanceof CommandFailed ? Effect.fail(reply) : Effect.succeed({ ...applied, reply })
        })
      },
      encodeReason,
      decodeReason
    },
    queued
  }
  return machineCalls
})
