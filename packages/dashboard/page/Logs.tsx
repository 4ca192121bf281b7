/** A row for each node: its state, the end of its log, and what can be done to it. */
import type { Frame, Hello, Member, NodeFrame } from "@effect-raft/dashboard/internal/Contract"
import * as Actions from "./actions.ts"
import { commitOf } from "./frames.ts"
import * as NodeDialog from "./NodeDialog.tsx"
import { colourOf } from "./picture/shapes.tsx"
import { describeHealth, counted, formatCount, inShortTime } from "./sentences.ts"
import { committedSquares, type Extent, squareCount, squaresOf } from "./squares.ts"
import * as state from "./state.ts"

const size = 15
const step = size + 3
const height = 26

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
          <Row
            key={node.id}
            node={node}
            member={hello.members.find(({ id }) => id === node.id)}
            // Of a node that was never seen, nothing is known.
            behind={node.term === 0 ? 0 : commitOf(frame) - node.last}
            extent={extent}
            hello={hello}
          />
        ))}
      </ol>
    </div>
  )
}

const legendOf = ({ first, size }: Extent): string =>
  `From log index ${formatCount(first + 1)}. A square is ${counted(size, "entry", "entries")}. Committed up to the bar.`

interface RowProps {
  readonly node: NodeFrame
  readonly member: Member | undefined
  /** How many committed entries the node does not have. */
  readonly behind: number
  readonly extent: Extent
  readonly hello: Hello
}

const Row = ({ behind, extent, hello, member, node }: RowProps) => {
  const { id, role, state, term } = node
  const isUp = state === "up"
  const healthProblem = describeHealth(node)
  return (
    <li class={`${colourOf(term)} ${isUp ? role : "gone"}`}>
      <span class="lamp" aria-hidden="true" />
      <span class="owner">
        <b>{id}</b>{" "}
        <span class={isUp && healthProblem === undefined ? "soft" : "bad"}>
          {healthProblem ?? inWords(node, member)}
        </span>
      </span>
      <Log node={node} extent={extent} />
      <span class="indexes">
        {node.term > 0 && (
          <span>
            <span class="index">
              <span class="soft">commit</span> {formatCount(node.commit)}
            </span>{" "}
            <span class="index">
              <span class="soft">last</span> {formatCount(node.last)}
            </span>
          </span>
        )}
        <Behind behind={behind} isUp={isUp && healthProblem === undefined} />
      </span>
      <span class="acts">
        {hello.hasFaults && <FaultButtons node={node} />}
        {!hello.isReadOnly && (
          <button class="more" aria-label={`More about ${id}`} onClick={() => NodeDialog.open(id)}>
            ···
          </button>
        )}
      </span>
    </li>
  )
}

const roles = {
  Leader: "leads",
  Follower: "follows",
  Candidate: "asks for votes",
  PreCandidate: "asks for votes",
  Shutdown: "stops"
}

const inWords = ({ id, leader, role, state: now }: NodeFrame, member: Member | undefined): string => {
  if (now === "up") {
    if (member?.membership === "learner") return "learns"
    if (member?.membership === "none") return "is not a member"
    return role === "Follower" && leader === null ? "knows no leader" : roles[role]
  }
  if (now === "starting") return "starts"
  if (now === "unknown") return "sends no report"
  const since = state.notes.value.findLast((note) => note._tag === "Down" && note.node === id)
  return since === undefined ? now : `${now} for ${inShortTime(state.ageOf(since.atMillis))}`
}

/** Nodes are not asked at the same moment, so under load each of them seems to be a little behind. */
const toleratedSeconds = 0.3

const Behind = ({ behind, isUp }: { readonly behind: number; readonly isUp: boolean }) =>
  behind <= toleratedSeconds * state.figures.value.writesPerSecond ? (
    <span class="behind soft">{isUp && "up to date"}</span>
  ) : (
    <span class="behind">
      <b>{behind.toLocaleString("en")}</b> <span class="soft">behind</span>
    </span>
  )

const Log = ({ extent, node }: { readonly node: NodeFrame; readonly extent: Extent }) => (
  <svg
    class="log"
    viewBox={`0 0 ${squareCount * step} ${height}`}
    role="img"
    aria-label={`${node.commit.toLocaleString("en")} entries committed, ${(node.last - node.commit).toLocaleString("en")} not yet`}
  >
    {squaresOf(node, extent).map(({ committed, part, term }, at) => (
      <g
        key={at}
        class={term === undefined ? "old" : colourOf(term)}
        transform={`translate(${at * step + 1} 5)`}
      >
        <rect class="free" width={size} height={size} rx={1.5} />
        {part > 0 && <rect class="entries open" width={Math.max(1, part * size)} height={size} rx={1.5} />}
        {committed > 0 && (
          <rect class="entries" width={Math.max(1, committed * size)} height={size} rx={1.5} />
        )}
      </g>
    ))}
    {node.last > 0 && (
      <path class="commit" d={`M${committedSquares(node, extent) * step - 0.5} 0V${height}`} />
    )}
  </svg>
)

/**
 * The keys of the elements say which button takes the place of which, so that the focus stays where it is.
 */
const FaultButtons = ({ node: { id, state } }: { readonly node: NodeFrame }) => {
  const button = (place: string, _tag: "Kill" | "Start" | "Pause" | "Continue") => (
    <button
      key={place}
      disabled={state === "starting"}
      class={_tag === "Kill" || _tag === "Pause" ? "harm" : ""}
      aria-label={`${_tag} ${id}`}
      onClick={() => void Actions.cause({ _tag, node: id })}
    >
      {_tag}
    </button>
  )
  return (
    <>
      {state !== "down" && button("pause", state === "paused" ? "Continue" : "Pause")}
      {button("end", state === "down" ? "Start" : "Kill")}
    </>
  )
}
