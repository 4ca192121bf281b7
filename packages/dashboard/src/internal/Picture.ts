/**
 * Builds the _picture_ of the cluster that a page shows, from what the `Hub` has collected. It changes
 * nothing.
 *
 * A _report_ is a node's description of its own state (see `Report.ts`). The server of the page is a node, or
 * a _gateway_: a process that has started the nodes, such as `effect-raft up`.
 */
import type { Frame, Hello, Link, NodeFrame } from "./Contract.ts"
import { type Report, writeBoundsSeconds } from "./Report.ts"
import type { Totals } from "./Totals.ts"

/** What a page shows. */
export interface Picture {
  /** `Events` adds the client's role to `hello`, and the time to `frame`. */
  readonly hello: Omit<Hello, "role">
  readonly frame: Omit<Frame, "atMillis">
}

/** What the server knows without any report. */
export interface Server {
  /** The fields of `Hello` that describe this server, and so do not come from reports. */
  readonly about: Pick<
    Hello,
    "hasFaults" | "hasFixedLinks" | "group" | "hasWorkflows" | "isReadOnly" | "servedBy"
  >
  /** What a gateway knows about the nodes' processes (see `GatewayOptions`). Absent in a node. */
  readonly processes?: {
    /** `undefined` if the process runs, or its state is not known. */
    readonly stateOf: (id: string) => "starting" | "paused" | "down" | undefined
    readonly cut: () => ReadonlyArray<Link>
    readonly isSampleLoadOn?: (() => boolean) | undefined
  }
}

/** The hub's contact with one node. */
export interface Contact {
  /**
   * - `connecting`: the first attempt has brought neither a report nor a failure yet.
   * - `up`: reports are arriving.
   * - `down`: the node has reported earlier, but has stopped doing so.
   * - `unknown`: the node has never reported, and at least one attempt has failed.
   */
  readonly state: "connecting" | "up" | "down" | "unknown"
  /** The node's last report. */
  readonly report: Report | undefined
}

/** By node id. */
type Contacts = ReadonlyMap<string, Contact>

export const pictureOf = (contacts: Contacts, totals: Totals, { about, processes }: Server): Picture => {
  // Facts about the whole cluster come from the most up-to-date node.
  const newest = Array.from(contacts.values()).toSorted(byProgress).at(-1)?.report
  // The status of the state machines is an exception, because only the leader knows the failing jobs.
  const leaderReport = Array.from(contacts.values()).find(
    ({ report, state }) =>
      state === "up" && report?.node.role === "Leader" && report.node.term === newest?.node.term
  )?.report
  const members = newest?.members ?? []
  // Show both the members that the hub does not watch yet, and the watched nodes that are not members.
  const ids = Array.from(new Set([...contacts.keys(), ...members.map(({ id }) => id)])).toSorted(byName)
  const nodes = ids.map((id) => {
    const reported = contacts.get(id)?.report?.node ?? placeholderFor(id)
    return { ...reported, state: shownStateOf(id, contacts, processes) }
  })
  return {
    hello: {
      ...about,
      clusterName: newest?.clusterName ?? "",
      machine: newest?.machines.map(({ name }) => name).join(", ") ?? "",
      clusterId: newest?.clusterId ?? null,
      members: ids.map(
        (id) => members.find((member) => member.id === id) ?? { id, url: null, membership: "none" }
      ),
      writeBoundsMillis: writeBoundsSeconds.map((seconds) => seconds * 1_000)
    },
    frame: {
      nodes: nodes.map((node) => (node.role === "Leader" ? nodes.reduce(advanceLeader, node) : node)),
      ...(newest && { machines: (leaderReport ?? newest).machines }),
      keys: newest?.keys ?? null,
      writes: totals.writes(),
      links: totals.links(),
      cut: processes?.cut() ?? [],
      ...(processes?.isSampleLoadOn && { isSampleLoadOn: processes.isSampleLoadOn() })
    }
  }
}

/** The state of a node as the page shows it. What a gateway knows about the process takes precedence. */
const shownStateOf = (id: string, contacts: Contacts, processes: Server["processes"]): NodeFrame["state"] => {
  const processState = processes?.stateOf(id)
  if (processState !== undefined) return processState
  const state = contacts.get(id)?.state
  if (state === "up") return "up"
  // In a gateway, the process is running at this point, however silent it is. If it were shown as `down`,
  // the page would offer to start it instead of killing it.
  return state === "down" && processes === undefined ? "down" : "unknown"
}

/** Sorts node ids so that `n10` comes after `n9`. */
const byName = (one: string, other: string): number => one.localeCompare(other, "en", { numeric: true })

/**
 * Sorts the most up-to-date node last: one that is up, then by term, and then by commit index. Nodes that are
 * down still take part, so that the page keeps showing the last known state while no node answers.
 */
const byProgress = (one: Contact, other: Contact): number =>
  Number(one.state === "up") - Number(other.state === "up") ||
  (one.report?.node.term ?? -1) - (other.report?.node.term ?? -1) ||
  (one.report?.node.commit ?? -1) - (other.report?.node.commit ?? -1)

/**
 * Raises a leader's `last` and `commit` to what the report of a follower proves.
 *
 * Nodes report at different moments, so a follower can seem to be ahead of its leader. But entries of the
 * leader's term come only from that leader, and so does the news that they are committed. The leader must
 * therefore be at least as far. Entries and commits of other terms prove nothing about this leader.
 */
const advanceLeader = (leader: NodeFrame, follower: NodeFrame): NodeFrame => {
  const [lastLogTerm, firstIndexOfTerm] = follower.terms.at(-1) ?? [0, 0]
  if (follower.term !== leader.term || lastLogTerm !== leader.term) return leader
  const isCommitOfEarlierTerm = follower.commit < firstIndexOfTerm
  return {
    ...leader,
    last: Math.max(leader.last, follower.last),
    commit: isCommitOfEarlierTerm ? leader.commit : Math.max(leader.commit, follower.commit)
  }
}

/** What the page shows for a node that has never reported. */
const placeholderFor = (id: string): NodeFrame => ({
  id,
  state: "unknown",
  role: "Follower",
  term: 0,
  leader: null,
  commit: 0,
  applied: 0,
  durable: 0,
  last: 0,
  base: 0,
  terms: []
})
