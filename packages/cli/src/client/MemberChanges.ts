/**
 * The steps with which `effect-raft member` changes the members: it asks the leader for a change, adds
 * learners, and waits for a node to connect or to become a voter. A step prints what it has done, and fails
 * with a message and an exit code.
 *
 * Two fields of a member's status matter here:
 *
 * - `hasWrongStore` is set for a voter that has come back with a different data directory. It has forgotten
 *   its log and its votes, so it does not count towards a majority until it has been made a learner and
 *   promoted again.
 * - `refusal` is the reason why the member and the reporting node refuse to talk to each other, or `null`.
 */
import type { MembershipChange } from "@effect-raft/core/Membership"
import type { NodeId } from "@effect-raft/core/Identity"
import type * as Admin from "@effect-raft/node/Admin"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { CommandFailed, fail, outcomeUnknown, unavailable } from "../ExitCode.ts"
import type { NodeAddress } from "../flags/Flags.ts"
import * as Operator from "./Operator.ts"
import * as Progress from "../output/Progress.ts"

/** The nodes to ask, and how long to wait for a leader or a member. */
export type Nodes = Operator.Nodes & { readonly timeoutMillis: number }

/** The command that an error tells the user to run if it is unknown whether a change has taken effect. */
const commandToCheckOutcome = "effect-raft member list"

/**
 * Asks the leader for a change, and returns the members once it is committed. `retryOn` names further
 * rejections after which the request is repeated until the timeout.
 */
export const requestChange = (nodes: Nodes, change: MembershipChange, retryOn: ReadonlyArray<string> = []) =>
  Operator.use(nodes, (admin) => admin.changeMembership(change, { retryOn }), commandToCheckOutcome)

/**
 * Adds the given nodes as learners, one after another, and then runs `next`. With `autoPromote`, the leader
 * makes each one a voter when it has caught up.
 *
 * The exit code `unavailable` promises that nothing has changed. That is false once a learner has been added,
 * so if a later step fails with that code, it is replaced by `outcomeUnknown`.
 */
export const addLearnersThen = <A>(
  nodes: Nodes,
  targets: ReadonlyArray<NodeAddress>,
  { autoPromote }: { readonly autoPromote: boolean },
  next: Effect.Effect<A, CommandFailed>
): Effect.Effect<A, CommandFailed> =>
  Effect.gen(function* () {
    let lastAdded: NodeId | undefined
    for (const target of targets) {
      const isAdded = yield* Effect.mapError(addLearner(nodes, target, autoPromote), asPartlyDone(lastAdded))
      if (isAdded) lastAdded = target.nodeId
    }
    return yield* Effect.mapError(next, asPartlyDone(lastAdded))
  })

/** Corrects an error that claims that nothing has changed, if a learner has already been added. */
const asPartlyDone =
  (lastAdded: NodeId | undefined) =>
  (error: CommandFailed): CommandFailed => {
    if (lastAdded === undefined || error.exitCode !== unavailable) return error
    return new CommandFailed({
      exitCode: outcomeUnknown,
      message: `${lastAdded} was added as a learner, but then: ${error.message}`
    })
  }

/**
 * Makes the node a learner if it is not a member, or if it is a voter that has lost its data directory.
 * Returns whether the membership was changed. Fails if the node is a member at a different address.
 */
const addLearner = Effect.fnUntraced(function* (nodes: Nodes, target: NodeAddress, autoPromote: boolean) {
  const { members } = yield* Operator.leaderStatus(nodes)
  const member = members.find(({ id }) => id === target.nodeId)
  if (member === undefined) {
    yield* requestChange(nodes, { _tag: "AddLearner", ...target, autoPromote })
    yield* Console.log(`${target.nodeId} was added as a learner`)
    return true
  }
  if (member.address !== target.address) {
    return yield* fail(
      `${target.nodeId} is already a member, at ${member.address}; \`effect-raft member move\` changes its address`
    )
  }
  if (member.hasWrongStore === true) {
    yield* requestChange(nodes, { _tag: "Demote", nodeId: target.nodeId, autoPromote })
    yield* Console.log(
      `${target.nodeId} has a different directory than before, and was re-added as a learner`
    )
    return true
  }
  if (member.membership === "learner" && autoPromote) {
    yield* Console.log(
      `${target.nodeId} is already a learner. If it was added with --learner, ` +
        `\`effect-raft member promote ${target.nodeId}\` makes it a voter`
    )
  }
  return false
})

/**
 * If the node is already a voter at this address, waits until the leader can reach it or refuses it. Fails
 * after the timeout.
 *
 * The leader learns that a voter has lost its data directory only when that voter connects, and the user may
 * have started it just a moment ago. Without this wait, `member add` would find nothing to repair, and report
 * success.
 */
export const awaitConnectionIfVoter = Effect.fnUntraced(function* (
  nodes: Nodes,
  { address, nodeId }: NodeAddress
) {
  const isUnreachableVoter = ({ members, peers }: Admin.Status) =>
    members.some(
      (one) =>
        one.id === nodeId && one.address === address && one.membership === "voter" && one.refusal === null
    ) && peers.some((peer) => peer.nodeId === nodeId && !peer.isReachable)
  // The first check is outside of `waitFor`, whose timeout would otherwise report a cluster without a leader
  // as a voter that has not connected.
  if (!isUnreachableVoter(yield* Operator.leaderStatus(nodes))) return
  const connected = yield* Operator.waitFor(nodes, (status) => !isUnreachableVoter(status))
  if (Option.isNone(connected))
    return yield* fail(
      `${nodeId} is already a voter, but has not connected to the leader in ${nodes.timeoutMillis} ms. Start it, and if it has lost its directory, run this command again`
    )
})

/**
 * Waits until the node is a voter, and shows the progress of its catching up. Fails after the timeout, or as
 * soon as the leader reports a `refusal`, which more waiting would not fix.
 */
export const awaitPromotion = Effect.fnUntraced(function* (nodes: Nodes, nodeId: NodeId) {
  const isVoterOrRefused = ({ members }: Admin.Status) =>
    members.some(
      ({ id, membership, refusal }) => id === nodeId && (membership === "voter" || refusal !== null)
    )
  const status = yield* Progress.show(Operator.waitFor(nodes, isVoterOrRefused))
  const member = Option.getOrUndefined(status)?.members.find(({ id }) => id === nodeId)
  if (typeof member?.refusal === "string") {
    const standing =
      member.membership === "learner"
        ? "It stays a learner without a vote until that is fixed"
        : "It is already a voter, but does not count while the nodes refuse each other"
    return yield* fail(`${nodeId} is not receiving data: ${member.refusal}. ${standing}`)
  }
  if (Option.isNone(status)) {
    return yield* fail(
      `${nodeId} is still not a voter after ${nodes.timeoutMillis} ms. Unless it was added with --learner, it becomes one once it has ` +
        `caught up and a majority of the voters respond. Check that it was started to join (--join) and can be reached at its address`
    )
  }
  yield* Console.log(`${nodeId} is a voter`)
})
