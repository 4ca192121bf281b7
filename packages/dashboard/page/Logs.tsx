/**
 * The dashboard's list of nodes. Each row shows what the node is doing, the end of its log, how far it is
 * behind, and the buttons that act on it.
 *
 * A log is drawn as a row of squares, each of which stands for the same number of entries. All rows show the
 * same range of indexes, the _extent_, so that the logs can be compared (see `squares.ts`).
 *
 * A _frame_ is the state of the cluster at one moment, and `hello` describes the members and what the server
 * can do (see `Contract.ts`). For a node that no longer answers, the frame has the values of its last
 * report.
 */
import type { Frame, Hello, Member, NodeFrame } from "@effect-raft/dashboard/internal/Contract"
import { ActionButton } from "./ActionButton.tsx"
import * as Actions from "./actions.ts"
import { commitOf, isUp } from "./frames.ts"
import * as NodeDialog from "./NodeDialog.tsx"
import { colourOf } from "./picture/shapes.tsx"
import { counted, formatCount, inShortTime } from "./format.ts"
import { findCurrentOutage } from "./noteTexts.ts"
import { isOutside } from "./quorums.ts"
import { describeHealth } from "./sentences.ts"
import { committedSquares, type Extent, squareCount, squaresOf } from "./squares.ts"
import * as state from "./state.ts"

// Sizes, in the units of a log's SVG.
const squareSide = 15
/** The distance from the start of one square to the start of the next. */
const squareStep = squareSide + 3
const logHeight = 26

export const Logs = ({ frame, hello }: { readonly frame: Frame; readonly hello: Hello }) => {
  const { value: extent } = state.extent
  return (
    <div>
      <div class="title">
        <h2>Logs</h2>
        <span class="soft">{legendOf(extent)}</span>
      </div>
      <ol class="nodes">
        {frame.nodes.map((node) => (
          <NodeRow
            key={node.id}
            node={node}
            member={hello.members.find(({ id }) => id === node.id)}
            behind={hasReported(node) ? commitOf(frame) - node.last : 0}
            extent={extent}
            hello={hello}
          />
        ))}
      </ol>
    </div>
  )
}

/** A node that the server has never seen has term 0, and nothing is known about its log. */
const hasReported = ({ term }: NodeFrame): boolean => term > 0

const legendOf = ({ first, size }: Extent): string =>
  `From log index ${formatCount(first + 1)}. A square is ${counted(size, "entry", "entries")}. Committed up to the bar.`

interface NodeRowProps {
  readonly node: NodeFrame
  readonly member: Member | undefined
  /** How many committed entries the node does not have. */
  readonly behind: number
  readonly extent: Extent
  readonly hello: Hello
}

const NodeRow = ({ behind, extent, hello, member, node }: NodeRowProps) => {
  const { id, role, term } = node
  const isMember = !isOutside(hello.members, id)
  const healthProblem = describeHealth(node)
  const takesPart = isUp(node) && isMember
  const doing =
    isMember || node.state === "starting" ? (healthProblem ?? describeState(node, member)) : "is not a member"
  // A node without a leader gets no new entries, so it must not be called up to date, whatever its log holds.
  const isHealthy = takesPart && node.leader !== null && healthProblem === undefined
  const absence = isMember ? "gone" : "outside"
  return (
    <li class={`${colourOf(term)} ${takesPart ? role : absence}`}>
      <span class="lamp" aria-hidden="true" />
      <span class="owner">
        <b>{id}</b>{" "}
        <span class={isHealthy || !isMember ? "soft" : "bad"} title={doing}>
          {doing}
        </span>
      </span>
      <Log node={node} extent={extent} />
      <span class="indexes">
        {hasReported(node) && (
          <span>
            <span class="index">
              <span class="soft">commit</span> {formatCount(node.commit)}
            </span>{" "}
            <span class="index">
              <span class="soft">last</span> {formatCount(node.last)}
            </span>
          </span>
        )}
        <Behind behind={isMember ? behind : 0} isHealthy={isHealthy} />
      </span>
      <span class="acts">
        {hello.hasFaults && (isMember || node.state !== "down") && <FaultButtons node={node} />}
        {!hello.isReadOnly && (
          <button class="more" aria-label={`More about ${id}`} onClick={() => NodeDialog.open(id)}>
            ···
          </button>
        )}
      </span>
    </li>
  )
}

const roleLabels = {
  Leader: "leads",
  Follower: "follows",
  Candidate: "asks for votes",
  PreCandidate: "asks for votes",
  Shutdown: "stops"
}

/** Says what a node is doing, in words that follow its id, such as "leads" or "down for 3 min". */
const describeState = (node: NodeFrame, member: Member | undefined): string => {
  if (isUp(node)) {
    if (member?.membership === "learner") return "learns"
    return node.role === "Follower" && node.leader === null ? "knows no leader" : roleLabels[node.role]
  }
  if (node.state === "starting") return "starts"
  if (node.state === "unknown") return "sends no report"
  // The node is down or paused.
  const wentDown = findCurrentOutage(state.notes.value, node.id)
  if (wentDown === undefined) return node.state
  return `${node.state} for ${inShortTime(state.ageOf(wentDown.atMillis))}`
}

/**
 * A node counts as up to date if it lacks no more entries than are written in this time. The nodes don't
 * report at the same moment, so under load each of them would otherwise seem to be a little behind.
 */
const toleratedSeconds = 0.3

const Behind = ({ behind, isHealthy }: { readonly behind: number; readonly isHealthy: boolean }) => {
  const toleratedEntries = toleratedSeconds * state.figures.value.writesPerSecond
  if (behind <= toleratedEntries) return <span class="behind soft">{isHealthy && "up to date"}</span>
  return (
    <span class="behind">
      <b>{behind.toLocaleString("en")}</b> <span class="soft">behind</span>
    </span>
  )
}

/**
 * Draws the end of a node's log, with a vertical bar at its commit index. A square has the colour of the term
 * of most of its entries, and consists of up to three layers: an empty outline, a hollow rectangle for the
 * share of the entries that the node has (`part`), and a filled one for the share that is committed.
 */
const Log = ({ extent, node }: { readonly node: NodeFrame; readonly extent: Extent }) => (
  <svg
    class="log"
    viewBox={`0 0 ${squareCount * squareStep} ${logHeight}`}
    role="img"
    aria-label={`${node.commit.toLocaleString("en")} entries committed, ${(node.last - node.commit).toLocaleString("en")} not yet`}
  >
    {squaresOf(node, extent).map(({ committed, part, term }, index) => (
      <g
        key={index}
        class={term === undefined ? "old" : colourOf(term)}
        transform={`translate(${index * squareStep + 1} 5)`}
      >
        <rect class="free" width={squareSide} height={squareSide} rx={1.5} />
        {part > 0 && (
          <rect class="entries open" width={Math.max(1, part * squareSide)} height={squareSide} rx={1.5} />
        )}
        {committed > 0 && (
          <rect class="entries" width={Math.max(1, committed * squareSide)} height={squareSide} rx={1.5} />
        )}
      </g>
    ))}
    {node.last > 0 && (
      <path class="commit" d={`M${committedSquares(node, extent) * squareStep - 0.5} 0V${logHeight}`} />
    )}
  </svg>
)

/**
 * The buttons that pause or kill a node's process, and those that undo it. Pause and Continue share one
 * `key`, and so do Kill and Start. Preact therefore reuses the element when one replaces the other, and the
 * button keeps the keyboard focus.
 */
const FaultButtons = ({ node: { id, state } }: { readonly node: NodeFrame }) => {
  const button = (key: string, _tag: "Kill" | "Start" | "Pause" | "Continue") => (
    <ActionButton
      key={key}
      isDisabled={state === "starting"}
      class={_tag === "Kill" || _tag === "Pause" ? "harm" : ""}
      aria-label={`${_tag} ${id}`}
      action={() => Actions.cause({ _tag, node: id })}
    >
      {_tag}
    </ActionButton>
  )
  return (
    <>
      {state !== "down" && button("pause", state === "paused" ? "Continue" : "Pause")}
      {button("end", state === "down" ? "Start" : "Kill")}
    </>
  )
}
