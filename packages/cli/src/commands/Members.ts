/**
 * `effect-raft member` shows and changes the members of a running cluster, and `effect-raft transfer` moves
 * the leadership. Both use the admin API.
 *
 * Most subcommands send a single request. `add` and `replace` take several steps, because a new node first
 * becomes a learner, and must catch up before it can be a voter. They skip the nodes that are members
 * already, so after a failure the user can run the same command again.
 *
 * Two fields of a member's status matter here:
 *
 * - `hasWrongStore` is set for a voter that has come back with a different data directory. It has forgotten its
 *   log and its votes, so it does not count towards a majority until it has been made a learner and promoted
 *   again.
 * - `refusal` is the reason why the member and the reporting node refuse to talk to each other, or `null`.
 */
import type { MembershipChange } from "@effect-raft/core/Membership"
import type { NodeId } from "@effect-raft/core/Identity"
import { ErrorText } from "@effect-raft/core/unstable"
import type * as Admin from "@effect-raft/node/Admin"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as EndpointFlags from "../flags/EndpointFlags.ts"
import { CommandFailed, fail, misuse, outcomeUnknown, unavailable } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import * as RemoveFlag from "../flags/RemoveFlag.ts"
import * as Operator from "../client/Operator.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"

/** The nodes to ask, as parsed from {@link nodesFlags}. */
type Nodes = Operator.Nodes & { readonly timeoutMillis: number }

/** A node's id and the address at which its peers reach it, as given by `NAME=HOST:PORT`. */
type NodeAddress = ReturnType<typeof Flags.parseMember>

/**
 * The usual flags for reaching a cluster, with a longer default timeout, because new members may have much to
 * copy.
 */
const nodesFlags = {
  ...EndpointFlags.httpNodes,
  timeoutMillis: Flags.intAtLeast("timeout", 1).pipe(
    Flag.withMetavar("MILLIS"),
    Flag.withDescription(
      "How long to wait for a leader, and then for new members to catch up; 60000 by default"
    ),
    Flag.withDefault(60_000)
  )
}

const codesHelp =
  "Exit codes: 0 done; 1 refused, or new members have not caught up yet; 2 wrong usage; 3 no reachable leader, and nothing has " +
  "changed; 4 it may or may not have taken effect."

/** The command that an error tells the user to run if it is unknown whether a change has taken effect. */
const commandToCheckOutcome = "effect-raft member list"

/**
 * Asks the leader for a change, and returns the members once it is committed. `retryOn` names further
 * rejections after which the request is repeated until the timeout.
 */
const requestChange = (nodes: Nodes, change: MembershipChange, retryOn: ReadonlyArray<string> = []) =>
  Operator.use(nodes, (admin) => admin.changeMembership(change, { retryOn }), commandToCheckOutcome)

/**
 * Adds the given nodes as learners, one after another, and then runs `next`. With `autoPromote`, the leader
 * makes each one a voter when it has caught up.
 *
 * The exit code `unavailable` promises that nothing has changed. That is false once a learner has been added,
 * so if a later step fails with that code, it is replaced by `outcomeUnknown`.
 */
const addLearnersThen = <A>(
  nodes: Nodes,
  [target, ...others]: ReadonlyArray<NodeAddress>,
  autoPromote: boolean,
  next: Effect.Effect<A, CommandFailed>
): Effect.Effect<A, CommandFailed> => {
  if (target === undefined) return next
  const laterSteps = addLearnersThen(nodes, others, autoPromote, next)
  const asPartlyDone = ({ message }: CommandFailed) =>
    new CommandFailed({
      exitCode: outcomeUnknown,
      message: `${target.nodeId} was added as a learner, but then: ${message}`
    })
  return Effect.flatMap(addLearner(nodes, target, autoPromote), (isAdded) =>
    Effect.catchIf(laterSteps, ({ exitCode }) => isAdded && exitCode === unavailable, asPartlyDone)
  )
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

const printMembers = (members: ReadonlyArray<Admin.Member>, leader: string | null) =>
  Console.log(
    Table.format([
      ["NODE", "MEMBER", "ADDRESS", "HTTP", ""],
      ...members.map((member) => [
        member.id,
        member.membership,
        member.address,
        member.http ?? "unknown",
        remarkOn(member, leader)
      ])
    ])
  )

const remarkOn = ({ hasWrongStore, id }: Admin.Member, leader: string | null): string => {
  if (id === leader) return "leader"
  return hasWrongStore ? "different directory: does not count" : ""
}

/**
 * Makes a change, and prints the members from the leader's answer, without marking a leader. Asking for the
 * status again could fail: the leader may have removed itself, and the endpoints may not know its successor.
 */
const changeAndPrint = (nodes: Nodes, change: MembershipChange) =>
  Effect.flatMap(requestChange(nodes, change), (members) => printMembers(members, null))

const printCurrentMembers = (nodes: Nodes) =>
  Effect.flatMap(Operator.leaderStatus(nodes), ({ leader, members }) => printMembers(members, leader))

const list = Command.make(
  "list",
  {
    ...nodesFlags,
    json: Flags.json("Print JSON: the leader and the members")
  },
  Effect.fnUntraced(function* ({ json, ...nodes }) {
    const { leader, members, nodeId } = yield* Operator.use(nodes, (admin) => admin.members)
    if (nodeId !== leader)
      yield* Console.error(
        `effect-raft: the leader can't be reached, so this list is from ${nodeId}, and may be outdated`
      )
    yield* json
      ? Console.log(JSON.stringify({ leader, members }, undefined, 2))
      : printMembers(members, leader)
  })
).pipe(
  Command.withDescription(
    "Show the members. A voter counts toward the majority; a learner only receives the log. While one set of voters replaces " +
      "another, new voters are joining and old ones are leaving. " +
      codesHelp
  ),
  Command.withShortDescription("Show the members")
)

const nodeAddressArgument = Flags.argument("name=host:port", Flags.parseMember).pipe(
  Argument.withDescription("The node and its peer address, such as n4=127.0.0.1:7004")
)

const add = Command.make(
  "add",
  {
    ...nodesFlags,
    target: nodeAddressArgument,
    learner: Flag.Boolean("learner").pipe(
      Flag.withDescription("Keep it a learner until `effect-raft member promote`"),
      Flag.withDefault(false)
    )
  },
  ({ learner, target, ...nodes }) => {
    const autoPromote = !learner
    const promotion = autoPromote ? awaitPromotion(nodes, target.nodeId) : Effect.void
    const finish = Effect.andThen(promotion, printCurrentMembers(nodes))
    return Effect.andThen(
      awaitConnectionIfVoter(nodes, target),
      addLearnersThen(nodes, [target], autoPromote, finish)
    )
  }
).pipe(
  Command.withDescription(
    "Add a node that was started to join (`join: true`, or `effect-raft serve --join`), or a voter that has lost its directory. It catches up as a learner and then becomes a voter; " +
      "the command waits for that. " +
      codesHelp
  ),
  Command.withShortDescription("Add a node to the cluster")
)

/**
 * If the node is already a voter at this address, waits until the leader can reach it or refuses it. Fails
 * after the timeout.
 *
 * The leader learns that a voter has lost its data directory only when that voter connects, and the user may
 * have started it just a moment ago. Without this wait, `member add` would find nothing to repair, and report
 * success.
 */
const awaitConnectionIfVoter = Effect.fnUntraced(function* (nodes: Nodes, { address, nodeId }: NodeAddress) {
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
const awaitPromotion = Effect.fnUntraced(function* (nodes: Nodes, nodeId: NodeId) {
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

const nodeArgument = Flags.argument("name", Flags.nodeName).pipe(Argument.withDescription("The node's name"))

/**
 * Makes a subcommand that requests one change for the named node. The first sentence of `description` is also
 * its short description.
 */
const makeChangeCommand = <Name extends string>(
  name: Name,
  description: string,
  changeFor: (nodeId: NodeId) => MembershipChange
) =>
  Command.make(name, { ...nodesFlags, node: nodeArgument }, ({ node, ...nodes }) =>
    changeAndPrint(nodes, changeFor(node))
  ).pipe(
    Command.withDescription(`${description} ${codesHelp}`),
    Command.withShortDescription(description.slice(0, description.indexOf(".")))
  )

const promote = makeChangeCommand(
  "promote",
  "Make a learner a voter. Refused until it is ready and has most of the log.",
  (nodeId) => ({ _tag: "Promote", nodeId })
)

const demote = makeChangeCommand(
  "demote",
  "Make a voter a learner. It still receives the log, but has no vote.",
  (nodeId) => ({ _tag: "Demote", nodeId })
)

const remove = makeChangeCommand(
  "remove",
  "Remove a node from the cluster. It may be dead; if it is still running, stop it afterwards. " +
    "If it is the leader, a new leader is elected.",
  (nodeId) => ({ _tag: "Remove", nodeId })
)

const move = Command.make("move", { ...nodesFlags, target: nodeAddressArgument }, ({ target, ...nodes }) =>
  changeAndPrint(nodes, { _tag: "Move", ...target })
).pipe(
  Command.withDescription(`Change the address at which the other nodes reach a member. ${codesHelp}`),
  Command.withShortDescription("Change a member's address")
)

/**
 * Returns the current voters that are not among the new `voters`, and that `member replace` will therefore
 * remove. Fails if `--remove` names a member that would stay, which is either one of `voters` or a learner.
 */
const findLeaving = Effect.fnUntraced(function* (
  nodes: Nodes,
  voters: ReadonlyArray<string>,
  namedForRemoval: ReadonlyArray<string>
) {
  const conflicting = namedForRemoval.find((id) => voters.includes(id))
  if (conflicting !== undefined)
    return yield* misuse(
      `${conflicting} is both in the list of voters and named with --remove; leave out one of the two`
    )
  const { members } = yield* Operator.leaderStatus(nodes)
  const learner = members.find(
    ({ id, membership }) => membership === "learner" && namedForRemoval.includes(id)
  )
  if (learner !== undefined)
    return yield* misuse(
      `${learner.id} is a learner, and this command removes only voters; use \`effect-raft member remove ${learner.id}\``
    )
  return members.filter(({ id, membership }) => membership !== "learner" && !voters.includes(id))
})

const replace = Command.make(
  "replace",
  {
    ...nodesFlags,
    newVoters: Argument.String("name=host:port").pipe(
      Argument.withDescription("All voters after the change; each as in `effect-raft member add`"),
      Argument.variadic({ min: 1 }),
      Argument.mapTryCatch((texts) => texts.map(Flags.parseMember), ErrorText.messageOf)
    ),
    namedForRemoval: RemoveFlag.flag
  },
  Effect.fnUntraced(function* ({ namedForRemoval, newVoters, ...nodes }) {
    const voterIds = newVoters.map(({ nodeId }) => nodeId)
    const leaving = yield* findLeaving(nodes, voterIds, namedForRemoval)
    yield* RemoveFlag.confirm(leaving, namedForRemoval)
    // The membership may change before the request reaches the leader. With this list, the leader refuses to
    // remove a member that the user has not confirmed.
    const mayRemove = leaving.map(({ id }) => Flags.nodeName(id))
    // The leader rejects the change while the new learners are catching up or not yet reachable, so those
    // rejections are retried.
    const replaceVoters = requestChange(nodes, { _tag: "ReplaceVoters", voters: voterIds, mayRemove }, [
      "LearnerLags",
      "QuorumUnreachable"
    ])
    // The learners must become voters together, in the joint change, and not one by one.
    const autoPromote = false
    yield* addLearnersThen(nodes, newVoters, autoPromote, replaceVoters)
    yield* Console.log(`${voterIds.join(", ")} are the voters`)
  })
).pipe(
  Command.withDescription(
    "Replace one or more voters in one step, with joint consensus. The listed nodes are the voters afterwards, and all " +
      "other voters leave the cluster: the command shows them first, and you confirm them or name them with --remove. " +
      "New nodes catch up as learners first. " +
      codesHelp
  ),
  Command.withShortDescription("Replace voters in one step")
)

const okToStop = Command.make(
  "ok-to-stop",
  { ...EndpointFlags.httpNodes, node: nodeArgument },
  ({ node, ...nodes }) =>
    Operator.use(nodes, (admin) =>
      Effect.flatMap(admin.okToStop(node), ({ isOk, reason }) =>
        isOk
          ? Console.log(`${node} can stop, because ${reason}`)
          : fail(`${node} should not stop now, because ${reason}`)
      )
    )
).pipe(
  Command.withDescription(
    "Before a script stops a node, check whether the other voters would still form a working majority. The nodes must run with " +
      "the autopilot. The check reserves nothing, so stop one node at a time. " +
      "Exit codes: 0 it can stop; 1 it should not, or it has no autopilot; 2 wrong usage; 3 no reachable leader, or the node does not answer."
  ),
  Command.withShortDescription("Check whether a node can stop")
)

export const member = Command.make("member").pipe(
  Command.withDescription("Show and change the members of a running cluster."),
  Command.withShortDescription("Show and change the members"),
  Command.withSubcommands([list, add, promote, demote, remove, replace, move, okToStop])
)

export const transfer = Command.make(
  "transfer",
  {
    ...EndpointFlags.httpNodes,
    to: Flags.nodeIdFlag("to").pipe(
      Flag.withDescription(
        "The new leader; by default the best other preferred leader that keeps up, or else the voter that has applied the most entries"
      ),
      Flag.optional
    ),
    json: Flags.json('Print {"leader":NAME}')
  },
  Effect.fnUntraced(function* ({ json, to, ...nodes }) {
    const leader = yield* Operator.use(nodes, (admin) =>
      admin.transferLeadership(Option.isNone(to) ? {} : { to: to.value })
    )
    yield* Console.log(json ? JSON.stringify({ leader }) : `${leader} is the leader`)
  })
).pipe(
  Command.withDescription(
    "Transfer leadership to another voter. Writes wait for at most two election timeouts, or three on slow disks; if the other node does not " +
      "take over in that time, the current leader stays. A leader that is stopped with SIGTERM does this automatically. " +
      "Exit codes: 0 done, or it is already the leader; 1 refused; 2 wrong usage; 3 no reachable leader, and nothing has changed; " +
      "4 not done in time, but it may still take effect."
  ),
  Command.withShortDescription("Transfer leadership")
)
