/**
 * The SVG shapes of log entries and messages, for `Logs.tsx` and `Cluster.tsx`. A _tile_ is the square that
 * stands for one entry. A `Flight` is a recorded message.
 */
import type { Entry, Flight } from "../recording/Recording.ts"
import { colourOf, cross, tick } from "@effect-raft/dashboard/picture/shapes"
import { labelOf } from "../wording.ts"

/** One entry, centred on `x` and `y`, in the colour of its term. It is filled only if it is committed. */
export const Tile = (props: {
  readonly x: number
  readonly y: number
  readonly size: number
  readonly entry: Entry
  readonly isCommitted: boolean
}) => {
  const { entry, isCommitted, size, x, y } = props
  return (
    <g class={`tile ${colourOf(entry.term)} ${isCommitted ? "" : "open"}`}>
      <rect x={x - size / 2} y={y - size / 2} width={size} height={size} rx={2} />
      <text x={x} y={y} font-size={size * 0.56}>
        {labelOf(entry)}
      </text>
    </g>
  )
}

/**
 * The symbol of a message without entries: a dot for a heartbeat, a diamond for a commit notice, a question
 * mark for a request for a vote or a read index, and a rectangle for a snapshot. A rejected AppendEntries and
 * a refused vote get a cross, and every other message gets a tick.
 */
const MessageSymbol = ({ message }: Flight) => {
  switch (message._tag) {
    case "AppendEntries":
      return <circle class="heartbeat" r={6} />
    case "CommitNotice":
      return <rect class="heartbeat" x={-5} y={-5} width={10} height={10} transform="rotate(45)" />
    case "RequestVote":
    case "PreVote":
    case "ReadIndex":
      return (
        <>
          <circle class="paper" r={9.5} />
          <text class="question">?</text>
        </>
      )
    case "InstallSnapshot":
      return <rect class="paper" x={-11} y={-8} width={22} height={16} rx={2} />
    default: {
      const isRefusal = message._tag === "AppendEntriesRejected" || ("granted" in message && !message.granted)
      return (
        <>
          <circle class="paper" r={9} />
          <path class="sign" d={isRefusal ? cross : tick} />
        </>
      )
    }
  }
}

/** The most entries of one message that are drawn. */
const maxTiles = 6

const messageTileSize = 19
/** The distance between the centres of neighbouring tiles in a message. */
const messageTileSpacing = 21

/** The entries of a message that are drawn as tiles. */
export const tilesOf = ({ entries }: Flight): ReadonlyArray<Entry> => entries.slice(0, maxTiles)

/** A message, centred on the origin: a row of its entries, or a symbol if it has none. */
export const Message = ({ flight }: { readonly flight: Flight }) => {
  const tiles = tilesOf(flight)
  if (tiles.length === 0) return <MessageSymbol {...flight} />
  return (
    <>
      {tiles.map((entry, at) => (
        <Tile
          key={entry.index}
          x={(at - (tiles.length - 1) / 2) * messageTileSpacing}
          y={0}
          size={messageTileSize}
          entry={entry}
          isCommitted={false}
        />
      ))}
    </>
  )
}
