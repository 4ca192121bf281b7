/** `effect-raft member` and `transfer`: show and change the members, and transfer the leadership. */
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

type Nodes = Operator.Nodes & { readonly timeoutMillis: number }

const nodes = {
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

const lookAt = "effect-raft member list"

const change = (nodes: Nodes, asked: MembershipChange, retryOn: ReadonlyArray<string> = []) =>
  Operator.use(nodes, (admin) => admin.changeMembership(asked, { retryOn }), lookAt)

/**
 * Adds the nodes as learners, and runs `next`. Once one is added, no exit code says that nothing has changed.
 */
const withLearners = <A>(
  nodes: Nodes,
  [place, ...others]: ReadonlyArray<Place>,
  autoPromote: boolean,
  next: Effect.Effect<A, CommandFailed>
): Effect.Effect<A, CommandFailed> => {
  if (place === undefined) return next
  const rest = withLearners(nodes, others, autoPromote, next)
  const afterChange = ({ message }: CommandFailed) =>
    new CommandFailed({
      exitCode: outcomeUnknown,
      message: `${place.nodeId} was added as a learner, but then: ${message}`
    })
  return Effect.flatMap(addLearner(nodes, place, autoPromote), (isAdded) =>
    Effect.catchIf(rest, ({ exitCode }) => isAdded && exitCode === unavailable, afterChange)
  )
}

/**
 * Adds a node as a learner, unless it is a member already, with the directory that it has now. Returns
 * whether it did.
 */
const addLearner = Effect.fnUntraced(function* (nodes: Nodes, place: Place, autoPromote: boolean) {
  const { members } = yield* Operator.leaderStatus(nodes)
  const member = members.find(({ id }) => id === place.nodeId)
  if (member === undefined) {
    yield* change(nodes, { _tag: "AddLearner", ...place, autoPromote })
    yield* Console.log(`${place.nodeId} was added as a learner`)
    return true
  }
  if (member.address !== place.address) {
    return yield* fail(
      `${place.nodeId} is already a member, at ${member.address}; \`effect-raft member move\` changes its address`
    )
  }
  if (member.hasWrongStore === true) {
    yield* change(nodes, { _tag: "Demote", nodeId: place.nodeId, autoPromote })
    yield* Console.log(`${place.nodeId} has a different directory than before, and was re-added as a learner`)
    return true
  }
  if (member.membership === "learner" && autoPromote) {
    yield* Console.log(
      `${place.nodeId} is already a learner. If it was added with --learner, ` +
        `\`effect-raft member promote ${place.nodeId}\` makes it a voter`
    )
  }
  return false
})

type Place = ReturnType<typeof Flags.parseMember>

const print = (members: ReadonlyArray<Admin.Member>, leader: string | null) =>
  Console.log(
    Table.format([
      ["NODE", "MEMBER", "ADDRESS", "HTTP", ""],
      ...members.map(({ address, hasWrongStore, http, id, membership }) => [
        ...[id, membership, address, http ?? "unknown"],
        id === leader ? "leader" : hasWrongStore ? "different directory: does not count" : ""
      ])
    ])
  )

/**
 * Prints the members of the answer. The leader may have removed itself, and the given nodes may not know the
 * next one.
 */
const changeAndPrint = (nodes: Nodes, asked: MembershipChange) =>
  Effect.flatMap(change(nodes, asked), (members) => print(members, null))

const show = (nodes: Nodes) =>
  Effect.flatMap(Operator.leaderStatus(nodes), ({ leader, members }) => print(members, leader))

const list = Command.make(
  "list",
  {
    ...nodes,
    json: Flags.json("Print JSON: the leader and the members")
  },
  Effect.fnUntraced(function* ({ json, ...nodes }) {
    const { leader, members, nodeId } = yield* Operator.use(nodes, (admin) => admin.members)
    if (nodeId !== leader)
      yield* Console.error(
        `effect-raft: the leader can't be reached, so this list is from ${nodeId}, and may be outdated`
      )
    yield* json ? Console.log(JSON.stringify({ leader, members }, undefined, 2)) : print(members, leader)
  })
).pipe(
  Command.withDescription(
    "Show the members. A voter counts toward the majority; a learner only receives the log. While one set of voters replaces " +
      "another, new voters are joining and old ones are leaving. " +
      codesHelp
  ),
  Command.withShortDescription("Show the members")
)

const place = Flags.argument("name=host:port", Flags.parseMember).pipe(
  Argument.withDescription("The node and its peer address, such as n4=127.0.0.1:7004")
)

const add = Command.make(
  "add",
  {
    ...nodes,
    place,
    learner: Flag.Boolean("learner").pipe(
      Flag.withDescription("Keep it a learner until `effect-raft member promote`"),
      Flag.withDefault(false)
    )
  },
  ({ learner, place, ...nodes }) =>
    Effect.andThen(
      awaitVoter(nodes, place),
      withLearners(
        nodes,
        [place],
        !learner,
        Effect.andThen(learner ? Effect.void : becomesVoter(nodes, place.nodeId), show(nodes))
      )
    )
).pipe(
  Command.withDescription(
    "Add a node that was started to join (`join: true`, or `effect-raft serve --join`), or a voter that has lost its directory. It catches up as a learner and then becomes a voter; " +
      "the command waits for that. " +
      codesHelp
  ),
  Command.withShortDescription("Add a node to the cluster")
)

/**
 * Whether a voter still has its directory shows only when it has connected, and it may have been started a
 * moment ago.
 */
const awaitVoter = Effect.fnUntraced(function* (nodes: Nodes, { address, nodeId }: Place) {
  const isUnheard = ({ members, peers }: Admin.Status) =>
    members.some(
      (one) =>
        one.id === nodeId && one.address === address && one.membership === "voter" && one.refusal === null
    ) && peers.some((peer) => peer.nodeId === nodeId && !peer.isReachable)
  // First without a limit of its own, so that a cluster without a leader is reported as such.
  if (!isUnheard(yield* Operator.leaderStatus(nodes))) return
  if (Option.isNone(yield* Operator.waitFor(nodes, (status) => !isUnheard(status))))
    return yield* fail(
      `${nodeId} is already a voter, but has not connected to the leader in ${nodes.timeoutMillis} ms. Start it, and if it has lost its directory, run this command again`
    )
})

const becomesVoter = Effect.fnUntraced(function* (nodes: Nodes, nodeId: NodeId) {
  const isDecided = ({ members }: Admin.Status) =>
    members.some(
      ({ id, membership, refusal }) => id === nodeId && (membership === "voter" || refusal !== null)
    )
  const status = yield* Progress.show(Operator.waitFor(nodes, isDecided))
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

const node = Flags.argument("name", Flags.nodeName).pipe(Argument.withDescription("The node's name"))

/** A command for one change of one member. */
const simple = <Name extends string>(
  name: Name,
  description: string,
  asked: (nodeId: NodeId) => MembershipChange
) =>
  Command.make(name, { ...nodes, node }, ({ node, ...nodes }) => changeAndPrint(nodes, asked(node))).pipe(
    Command.withDescription(`${description} ${codesHelp}`),
    Command.withShortDescription(description.slice(0, description.indexOf(".")))
  )

const promote = simple(
  "promote",
  "Make a learner a voter. Refused until it is ready and has most of the log.",
  (nodeId) => ({ _tag: "Promote", nodeId })
)

const demote = simple(
  "demote",
  "Make a voter a learner. It still receives the log, but has no vote.",
  (nodeId) => ({
    _tag: "Demote",
    nodeId
  })
)

const remove = simple(
  "remove",
  "Remove a node from the cluster. It may be dead; if it is still running, stop it afterwards. " +
    "If it is the leader, a new leader is elected.",
  (nodeId) => ({ _tag: "Remove", nodeId })
)

const move = Command.make("move", { ...nodes, place }, ({ place, ...nodes }) =>
  changeAndPrint(nodes, { _tag: "Move", ...place })
).pipe(
  Command.withDescription(`Change the address at which the other nodes reach a member. ${codesHelp}`),
  Command.withShortDescription("Change a member's address")
)

/** The voters that are not among the new `voters`. Fails if --remove names a member that would stay. */
const findLeaving = Effect.fnUntraced(function* (
  nodes: Nodes,
  voters: ReadonlyArray<string>,
  named: ReadonlyArray<string>
) {
  const listed = named.find((id) => voters.includes(id))
  if (listed !== undefined)
    return yield* misuse(
      `${listed} is both in the list of voters and named with --remove; leave out one of the two`
    )
  const { members } = yield* Operator.leaderStatus(nodes)
  const learner = members.find(({ id, membership }) => membership === "learner" && named.includes(id))
  if (learner !== undefined)
    return yield* misuse(
      `${learner.id} is a learner, and this command removes only voters; use \`effect-raft member remove ${learner.id}\``
    )
  return members.filter(({ id, membership }) => membership !== "learner" && !voters.includes(id))
})

const replace = Command.make(
  "replace",
  {
    ...nodes,
    places: Argument.String("name=host:port").pipe(
      Argument.withDescription("All voters after the change; each as in `effect-raft member add`"),
      Argument.variadic({ min: 1 }),
      Argument.mapTryCatch((texts) => texts.map(Flags.parseMember), ErrorText.messageOf)
    ),
    named: RemoveFlag.flag
  },
  Effect.fnUntraced(function* ({ named, places, ...nodes }) {
    const voters = places.map(({ nodeId }) => nodeId)
    const leaving = yield* findLeaving(nodes, voters, named)
    yield* RemoveFlag.confirm(leaving, named)
    // The members may change before the leader gets the request. It then refuses to remove any that were not
    // shown.
    const mayRemove = leaving.map(({ id }) => Flags.nodeName(id))
    const replaced = change(nodes, { _tag: "ReplaceVoters", voters, mayRemove }, [
      "LearnerLags",
      "QuorumUnreachable"
    ])
    yield* withLearners(nodes, places, false, replaced)
    yield* Console.log(`${voters.join(", ")} are the voters`)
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

const okToStop = Command.make("ok-to-stop", { ...EndpointFlags.httpNodes, node }, ({ node, ...nodes }) =>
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
