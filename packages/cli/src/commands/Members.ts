/**
 * `effect-raft member` shows and changes the members of a running cluster, and `effect-raft transfer` moves
 * the leadership. Both use the admin API.
 *
 * Most subcommands send a single request. `add` and `replace` take several steps, because a new node first
 * becomes a learner, and must catch up before it can be a voter. They skip the nodes that are members
 * already, so after a failure the user can run the same command again. The steps are in `MemberChanges`.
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
import { fail, misuse } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import * as RemoveFlag from "../flags/RemoveFlag.ts"
import * as Operator from "../client/Operator.ts"
import * as Table from "../output/Table.ts"
import {
  addLearnersThen,
  awaitConnectionIfVoter,
  awaitPromotion,
  type Nodes,
  requestChange
} from "../client/MemberChanges.ts"
import * as TerminalText from "../output/TerminalText.ts"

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

/** `hasWrongStore` is set for a voter that has come back with a different data directory. */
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
    yield* json ? Console.log(TerminalText.toJson({ leader, members }, 2)) : printMembers(members, leader)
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
  Effect.fnUntraced(function* ({ learner, target, ...nodes }) {
    const autoPromote = !learner
    const promotion = autoPromote ? awaitPromotion(nodes, target.nodeId) : Effect.void
    const finish = Effect.andThen(promotion, printCurrentMembers(nodes))
    yield* awaitConnectionIfVoter(nodes, target)
    yield* addLearnersThen(nodes, [target], { autoPromote }, finish)
  })
).pipe(
  Command.withDescription(
    "Add a node that was started to join (`join: true`, or `effect-raft serve --join`), or a voter that has lost its directory. It catches up as a learner and then becomes a voter; " +
      "the command waits for that. If the cluster's only voter lists just itself as --member, restart it with --join first, " +
      "unless it has an archive or the autopilot. " +
      codesHelp
  ),
  Command.withShortDescription("Add a node to the cluster")
)

const nodeArgument = Flags.argument("name", Flags.parseName).pipe(Argument.withDescription("The node's name"))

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
    const mayRemove = leaving.map(({ id }) => Flags.parseName(id))
    // The leader rejects the change while the new learners are catching up or not yet reachable, so those
    // rejections are retried.
    const replaceVoters = requestChange(nodes, { _tag: "ReplaceVoters", voters: voterIds, mayRemove }, [
      "LearnerLags",
      "QuorumUnreachable"
    ])
    // The learners must become voters together, in the joint change, and not one by one.
    yield* addLearnersThen(nodes, newVoters, { autoPromote: false }, replaceVoters)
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
    to: Flags.name("to").pipe(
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
    yield* Console.log(json ? TerminalText.toJson({ leader }) : `${leader} is the leader`)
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
