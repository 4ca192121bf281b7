/**
 * The nodes' logs, one row for each node, aligned so that a column has the same log index in every row. An
 * entry is a square tile. It is filled if the node knows that it is committed, and otherwise only outlined. A
 * vertical line marks the node's commit index.
 */
import type { Moment } from "../recording/Recording.ts"
import { colourOf } from "@effect-raft/dashboard/picture/shapes"
import type { ReadonlySignal } from "@preact/signals"
import { useMemo } from "preact/hooks"
import { Tile } from "./shapes.tsx"

// In the units of the SVG.
const tileSize = 32
const tileGap = 4
const columnWidth = tileSize + tileGap
/** The space above and below the tiles, into which the line of the commit index extends. */
const margin = 4
const rowHeight = tileSize + 2 * margin
const centreY = rowHeight / 2

const roleNames = {
  Leader: "leader",
  Follower: "follower",
  Candidate: "candidate",
  PreCandidate: "pre-candidate"
}

export const Logs = (props: {
  /** The current state of each node. */
  readonly nodes: ReadonlySignal<ReadonlyArray<Moment>>
  /** How many entries fit into a row. If a log is longer, all rows shift so that its end is visible. */
  readonly columns: ReadonlySignal<number>
}) => {
  const nodes = props.nodes.value
  const columns = props.columns.value
  const hiddenCount = Math.max(0, ...nodes.map(({ lastIndex }) => lastIndex - columns))
  return (
    <ol class="logs">
      {nodes.map((node) => (
        <Row key={node.nodeId} node={node} hiddenCount={hiddenCount} columns={columns} />
      ))}
    </ol>
  )
}

interface RowProps {
  readonly node: Moment
  /** How many log indexes are hidden on the left. The first column shows the index `hiddenCount + 1`. */
  readonly hiddenCount: number
  readonly columns: number
}

const Row = ({ columns, hiddenCount, node }: RowProps) => (
  <li class={colourOf(node.term)}>
    <span class="owner">
      <b>{node.nodeId}</b> <span class="soft">{node.isUp ? roleNames[node.role] : "down"}</span>
    </span>
    <Log node={node} hiddenCount={hiddenCount} columns={columns} />
  </li>
)

/**
 * One log. From left to right it has a bar for what a snapshot has replaced, the entries, and free columns.
 */
const Log = ({ columns, hiddenCount, node }: RowProps) => {
  const { baseIndex, commitIndex, entries, lastIndex } = node
  const usedColumns = Math.max(0, lastIndex - hiddenCount)
  const snapshotColumns = baseIndex - hiddenCount
  const commitX = Math.max(0, commitIndex - hiddenCount) * columnWidth
  // Most events, such as a heartbeat, change a node's state but not its log. The SVG is then reused.
  return useMemo(
    () => (
      <svg
        viewBox={`-2 0 ${columns * columnWidth + 2} ${rowHeight}`}
        role="img"
        aria-label={`${commitIndex} of ${lastIndex} entries committed`}
      >
        {Array.from({ length: columns - usedColumns }, (_, offset) => (
          <rect
            key={offset}
            class="free"
            x={(usedColumns + offset) * columnWidth + 1}
            y={margin}
            width={tileSize}
            height={tileSize}
            rx={2}
          />
        ))}
        {snapshotColumns > 0 && (
          <g class="snapshot">
            <rect x={1} y={margin} width={snapshotColumns * columnWidth - tileGap} height={tileSize} rx={2} />
            <text x={(snapshotColumns * columnWidth) / 2 - 1} y={centreY}>
              {snapshotColumns > 1 ? "snapshot" : "S"}
            </text>
          </g>
        )}
        {entries
          .filter(({ index }) => index > hiddenCount)
          .map((entry) => (
            <Tile
              key={entry.index}
              x={(entry.index - hiddenCount - 1) * columnWidth + tileSize / 2 + 1}
              y={centreY}
              size={tileSize}
              entry={entry}
              isCommitted={entry.index <= commitIndex}
            />
          ))}
        {lastIndex > 0 && <path class="commit" d={`M${commitX - 1} 0V${rowHeight}`} />}
      </svg>
    ),
    [baseIndex, commitIndex, entries, hiddenCount, columns]
  )
}
