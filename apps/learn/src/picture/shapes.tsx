/** The shapes of entries and messages. */
import type { Entry, Flight } from "../recording/Recording.ts"
import { colourOf, cross, tick } from "@effect-raft/dashboard/picture/shapes"

/**
 * A command, or a dot for an entry that begins a term. An entry that was there before the story shows its
 * term.
 */
const labelOf = ({ kind, term, text }: Entry): string => {
  if (kind === "Command") return text.includes("@") ? `${term}` : text.slice(0, 2)
  return kind === "Configuration" ? "M" : "·"
}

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

/** A message without entries: a question, an answer or a heartbeat. */
const Sign = ({ message }: Flight) => {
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
      const isNo = message._tag === "AppendEntriesRejected" || ("granted" in message && !message.granted)
      return (
        <>
          <circle class="paper" r={9} />
          <path class="sign" d={isNo ? cross : tick} />
        </>
      )
    }
  }
}

/** The most entries of one message that are drawn. */
const maxTiles = 6

export const tilesOf = ({ entries }: Flight): ReadonlyArray<Entry> => entries.slice(0, maxTiles)

export const Message = ({ flight }: { readonly flight: Flight }) => {
  const tiles = tilesOf(flight)
  if (tiles.length === 0) return <Sign {...flight} />
  return (
    <>
      {tiles.map((entry, at) => (
        <Tile
          key={entry.index}
          x={(at - (tiles.length - 1) / 2) * 21}
          y={0}
          size={19}
          entry={entry}
          isCommitted={false}
        />
      ))}
    </>
  )
}
