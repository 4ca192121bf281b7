/**
 * The path of a proposal before it reaches Raft. It is checked, it waits until its machine exists and has its migrations, and
 * if that machine is a database, the evaluator runs its handler and proposes what that has written.
 */
import * as Effect from "effect/Effect"
import { CommandFailed, MachineNotActive, NotLeader, type SpecificReason } from "../../../RaftError.ts"
import type { ForwardingApplication } from "../../raft/calls/Forwarding.ts"
import * as PendingCalls from "../../raft/calls/PendingCalls.ts"
import type { CheckedEntry, ForwardingNode, Outcome } from "../../raft/calls/Proposals.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import { hasCommand } from "../database/EvaluatedCommand.ts"
import * as Evaluator from "../database/Evaluator.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import type { ForwardProposal } from "../../raft/model/RaftMessage.ts"
import { toPayload } from "../model/UpgradeEntry.ts"
import type { Offer } from "../../raft/node/LogAdmission.ts"
import * as ProposalSpans from "./ProposalSpans.ts"
import * as Handover from "../database/Handover.ts"
import * as ProposalCheck from "../replica/ProposalCheck.ts"
import { encodeApplied } from "../replica/Replies.ts"
import type { Reply } from "../sessions/EntryResult.ts"
import type { Host } from "./Host.ts"
import type { ExpireWrites } from "./MigrationReport.ts"
import { decodeReason, encodeReason } from "../errors/Forwarded.ts"

export interface MachineCalls extends Pick<ForwardingNode<Reply, SpecificReason>, "forward" | "propose"> {
  readonly forwarding: ForwardingApplication
  readonly onStop: (reason: SpecificReason) => void
  /** Proposes entries in one turn, and reports the outcome of each, by its position, as soon as it is known. */
  readonly proposeAll: (
    entries: ReadonlyArray<CheckedEntry>,
    report: (position: number, outcome: Outcome<Reply, SpecificReason>) => void
  ) => Effect.Effect<void>
  /** Validates and decodes a proposal. Call it before `propose`. */
  readonly check: Handover.Check
  /** Answers a leader that only asks whether this node understands a command (see `Handover`). `false` for a real command. */
  readonly answerProbe: (from: NodeId, message: ForwardProposal) => boolean
  /** The number of commands that wait in front of the log. */
  readonly queued: () => number
  readonly expireWrites: ExpireWrites
  readonly onStepDown: () => void
}

export const make = Effect.fnUntraced(function* (node: Host) {
  const { admission, config, migrationGate: gate, nowMillis, proposals, replicas, supervisor } = node
  const { applier, calls, peers } = node
  const { forward, submit, transferLeadership } = calls
  const replicaOf = ({ machine }: CheckedEntry) => replicas.get(machine!)!
  const withSpan = yield* ProposalSpans.make({
    nameOf: (entry) => replicaOf(entry).machine.name,
    ...node.owner
  })

  /** Why the machine of an entry does not exist. Only the leader knows whether all members have it. */
  const checkMachine = ({ kind, machine: id }: CheckedEntry): SpecificReason | undefined => {
    const replica = replicas.get(id!)
    if (replica === undefined) return undefined
    const { lifecycle, machine } = replica
    if (replica === gate.pending && needsHandlers(kind)) return gate.refusal()
    if (lifecycle() === "Present") return undefined
    if (lifecycle() === "Removed")
      return new MachineNotActive({ machine: machine.name, isRemoved: true, lacking: [] })
    const state = node.state()
    if (!admission.isWaiting(replica)) return undefined
    // An entry that is not applied yet may have created the machine.
    if (state.role._tag !== "Leader" || applier.appliedIndex() < state.role.termStartIndex)
      return new NotLeader({ leader: state.role._tag === "Leader" ? null : NodeState.leaderOf(state) })
    const lacking = admission.lacking(machine)
    if (lacking.length > 0) return new MachineNotActive({ machine: machine.name, isRemoved: false, lacking })
    // `afterCreation` has failed, and this entry would create the machine at version 0.
    return machine.firstVersion > 0 && kind !== "Upgrade" ? new NotLeader({ leader: null }) : undefined
  }

  /** The schedule's own records, such as the end of a job's attempt, are few and run no handler, so they do not wait. */
  const offerToLog: Offer = (proposal) =>
    checkMachine(proposal) ??
    (proposal.kind === "Schedule" && !hasCommand(proposal)
      ? calls.offerAtOnce(proposal)
      : calls.offerByKind(proposal))
  const offerEvaluated: Offer = (proposal) => checkMachine(proposal) ?? calls.offerAtOnce(proposal)

  const evaluated = replicas.all.find(({ machine }) => machine.kind === "Disk")
  const evaluator =
    evaluated &&
    (yield* Evaluator.make({
      ...node,
      replica: evaluated,
      checkDuration: node.slowSteps.check,
      appliedClock: () => replicas.clock,
      appliedBeyond: applier.appliedBeyond,
      refuse: calls.refuse,
      countRefusals: calls.countRefusals,
      describeBlockedLog: calls.describeBlockedLog,
      submit: (entry) => submit(entry, offerEvaluated)
    }))

  /** A command of a state on disk goes to the evaluator, which submits what its handler has done. */
  const offer: Offer =
    evaluator === undefined
      ? offerToLog
      : (proposal) =>
          evaluator.accepts(proposal)
            ? (checkMachine(proposal) ?? evaluator.offer(proposal))
            : offerToLog(proposal)

  /** The first calls of a machine wait for its migrations, or if its earlier versions were deleted, for an `Upgrade`. */
  const afterCreation = <A, E>(entry: CheckedEntry | undefined, call: () => Effect.Effect<A, E>) =>
    Effect.suspend(() => {
      const replica = entry && replicaOf(entry)
      // If the wait fails, the call is refused too.
      if (replica !== undefined && replica === gate.pending && needsHandlers(entry!.kind))
        return Effect.flatMap(Effect.result(gate.wait), call)
      if (
        replica?.lifecycle() !== "Absent" ||
        replica.machine.firstVersion === 0 ||
        entry!.kind === "Upgrade"
      )
        return call()
      const { firstVersion, id } = replica.machine
      const creation = submit({ kind: "Upgrade", machine: id, payload: toPayload(firstVersion) }, offer)
      // If the creation fails, the call is refused too.
      return Effect.flatMap(Effect.result(proposals.await(creation)), call)
    })

  const propose: MachineCalls["propose"] = (entry, caller) =>
    withSpan(
      afterCreation(entry, () => proposals.await(submit(entry, offer))),
      entry,
      caller
    )

  const proposeAll: MachineCalls["proposeAll"] = (entries, report) =>
    afterCreation(entries[0], () =>
      proposals.awaitEach(
        entries.map((entry) => submit(entry, offer)),
        report
      )
    )

  const checkProposal = ProposalCheck.make(node.owner.nodeId, config, replicas)
  const released = replicas.listed.find(({ machine }) => machine.api !== undefined)
  const handover =
    released &&
    (yield* Handover.make({
      machine: released.machine,
      releases: node.releases,
      check: checkProposal,
      state: node.state,
      nowMillis,
      isHealthy: () => node.health.current().state === "Healthy"
    }))
  const check = handover?.check ?? checkProposal
  if (handover !== undefined)
    yield* supervisor.fork("handover", handover.run({ forward, transferLeadership }))
  if (evaluator !== undefined) {
    const timeouts = {
      timeoutMillis: config.requestTimeoutMillis,
      nowMillis,
      extensionMillis: node.health.slownessSince,
      calls: [evaluator.queue]
    }
    yield* supervisor.fork("evaluator", evaluator.run)
    yield* supervisor.fork("evaluatorTimeouts", PendingCalls.runTimeouts(timeouts))
  }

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
    answerProbe: (from, message) => {
      const reason = handover?.answerProbe(from, message)
      if (reason === undefined) return false
      const { requestId, term } = message
      peers.send(from, {
        _tag: "ForwardReply",
        term,
        requestId,
        outcome: { _tag: "Failed", reason: encodeReason(reason) }
      })
      return true
    },
    queued: () => calls.queue.size + (evaluator?.queue.size ?? 0),
    expireWrites: (sinceMillis) => {
      evaluator?.queue.expire(sinceMillis)
      calls.expireProposals(sinceMillis)
    },
    onStepDown: () => evaluator?.onStepDown(),
    onStop: (reason) => {
      evaluator?.failAll(reason)
      gate.failAll(reason)
    }
  }
  return machineCalls
})

const needsHandlers = (kind: CheckedEntry["kind"]): boolean =>
  kind === "Command" || kind === "Session" || kind === "Schedule"
