/** The logs under each other. A filled entry is committed, an open one may still be lost. */
import type { Moment } from "../recording/Recording.ts"
import { colourOf } from "@effect-raft/dashboard/picture/shapes"
import type { ReadonlySignal } from "@preact/signals"
import { useMemo } from "preact/hooks"
import { Tile } from "./shapes.tsx"

const size = 32
const step = size + 4

const roles = { Leader: "leader", Follower: "follower", Candidate: "candidate", PreCandidate: "candidate" }

/** `places` is the number of entries for which there is space; a longer log shows its end. */
export const Logs = (props: {
  readonly nodes: ReadonlySignal<ReadonlyArray<Moment>>
  readonly places: ReadonlySignal<number>
}) => {
  const { value: nodes } = props.nodes
  const { value: places } = props.places
  const first = Math.max(0, ...nodes.map(({ lastIndex }) => lastIndex - places))
  return (
    <ol class="logs">
      {nodes.map((node) => (
        <Row key={node.nodeId} node={node} first={first} places={places} />
      ))}
    </ol>
  )
}

interface RowProps {
  readonly node: Moment
  readonly first: number
  readonly places: number
}

const Row = ({ first, node, places }: RowProps) => (
  <li class={colourOf(node.term)}>
    <span class="owner">
      <b>{node.nodeId}</b> <span class="soft">{node.isUp ? roles[node.role] : "down"}</span>
    </span>
    <Log node={node} first={first} places={places} />
  </li>
)

const Log = ({ first, node, places }: RowProps) => {
  const { baseIndex, commitIndex, entries, lastIndex } = node
  const used = Math.max(0, lastIndex - first)
  const commitX = Math.max(0, commitIndex - first) * step
  const snapshotEnd = baseIndex - first
  // Most events, such as a heartbeat, change no log.
  return useMemo(
    () => (
      <svg
        viewBox={`-2 0 ${places * step + 2} ${size + 8}`}
        role="img"
        aria-label={`${commitIndex} of ${lastIndex} entries committed`}
      >
        {Array.from({ length: places - used }, (_, at) => (
          <rect key={at} class="free" x={(used + at) * step + 1} y={4} width={size} height={size} rx={2} />
        ))}
        {snapshotEnd > 0 && (
          <g class="snapshot">
            <rect x={1} y={4} width={snapshotEnd * step - 4} height={size} rx={2} />
            <text x={(snapshotEnd * step) / 2 - 1} y={size / 2 + 4}>
              {snapshotEnd > 1 ? "snapshot" : "S"}
            </text>
          </g>
        )}
        {entries
          .filter(({ index }) => index > first)
          .map((entry) => (
            <Tile
              key={entry.index}
              x={(entry.index - first - 1) * step + size / 2 + 1}
              y={size / 2 + 4}
              size={size}
              entry={entry}
              isCommitted={entry.index <= commitIndex}
            />
          ))}
        {lastIndex > 0 && <path class="commit" d={`M${commitX - 1} 0V${size + 8}`} />}
      </svg>
    ),
    [baseIndex, commitIndex, entries, first, places]
  )
}
