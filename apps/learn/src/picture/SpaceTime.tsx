/**
 * The whole run: time goes to the right, each node has a lane, and a message is a line from lane to lane. A
 * lane is thick while its node leads.
 */
import type { Flight, Moment, RecordedNode } from "../recording/Recording.ts"
import { type Section, stepMillis } from "../recording/ScriptRecording.ts"
import { colourOf } from "@effect-raft/dashboard/picture/shapes"

/** The part of the run that is visible. */
export interface Frame {
  readonly width: number
  readonly fromMillis: number
  readonly toMillis: number
}

const left = 44
const right = 14
const top = 38

/** Where things are. */
interface Scale extends Frame {
  readonly height: number
  readonly x: (millis: number) => number
  readonly y: (nodeId: string) => number
}

/** Where a moment is. */
export const xOf = ({ fromMillis, toMillis, width }: Frame, millis: number): number => {
  const pixelsPerMilli = (width - left - right) / (toMillis - fromMillis)
  return Math.round(10 * (left + (millis - fromMillis) * pixelsPerMilli)) / 10
}

const scaleOf = (frame: Frame, ids: ReadonlyArray<string>): Scale => {
  const laneHeight = frame.width < 700 ? 23 : 34
  return {
    ...frame,
    height: top + laneHeight * (ids.length - 1) + 32,
    x: (millis) => xOf(frame, millis),
    y: (nodeId) => top + ids.indexOf(nodeId) * laneHeight
  }
}

export const SpaceTime = (props: {
  readonly nodes: ReadonlyArray<RecordedNode>
  /** All messages, and those of them that are in transit. */
  readonly flights: ReadonlyArray<Flight>
  readonly inTransit: ReadonlyArray<Flight>
  readonly endMillis: number
  readonly sections: ReadonlyArray<Section>
  readonly section: number
  readonly frame: Frame
}) => {
  const { endMillis, flights, frame, inTransit, nodes, section, sections } = props
  const ids = nodes.map(({ id }) => id)
  const scale = scaleOf(frame, ids)
  const { height, width, x, y } = scale
  const stretches = nodes.flatMap(({ moments }) => stretchesOf(moments, endMillis, scale))
  return (
    <svg width={width} height={height} viewBox={`0 0 ${width} ${height}`} aria-hidden="true">
      <Sections sections={sections} section={section} scale={scale} />
      {stretches.map(({ from, untilMillis }) => (
        <path
          key={`${from.nodeId} ${from.atMillis}`}
          class={`lane ${from.isUp ? `${colourOf(from.term)} ${from.role}` : "down"}`}
          d={`M${x(from.atMillis)} ${y(from.nodeId)}H${x(untilMillis)}`}
        />
      ))}
      <Trips flights={flights} scale={scale} />
      <Trips flights={inTransit} scale={scale} isNow />
      <Terms stretches={stretches} scale={scale} />
      <rect class="names" width={left - 6} height={height} />
      {ids.map((id) => (
        <text key={id} class="lane-name" x={12} y={y(id) + 5}>
          {id}
        </text>
      ))}
    </svg>
  )
}

const Sections = (props: {
  readonly sections: ReadonlyArray<Section>
  readonly section: number
  readonly scale: Scale
}) => {
  const { scale, section, sections } = props
  const { height, x } = scale
  const now = sections[section]
  return (
    <>
      {now !== undefined && (
        <rect
          class="section"
          x={x(now.fromMillis)}
          width={Math.max(4, x(now.toMillis) - x(now.fromMillis))}
          height={height - 4}
        />
      )}
      {sections.map(({ fromMillis }, at) => (
        <text key={at} class={at === section ? "number now" : "number"} x={x(fromMillis) + 6} y={14}>
          {at + 1}
        </text>
      ))}
    </>
  )
}

/** A time in which a node had the same role in the same term. */
interface Stretch {
  readonly from: Moment
  readonly untilMillis: number
}

/** The visible stretches of one node. */
const stretchesOf = (
  moments: ReadonlyArray<Moment>,
  endMillis: number,
  scale: Scale
): ReadonlyArray<Stretch> => {
  const firsts = moments.filter((moment, at) => {
    const before = moments[at - 1]
    return before?.role !== moment.role || before.term !== moment.term || before.isUp !== moment.isUp
  })
  return firsts
    .map((from, at) => ({ from, untilMillis: firsts[at + 1]?.atMillis ?? endMillis }))
    .filter(({ from, untilMillis }) => untilMillis >= scale.fromMillis && from.atMillis <= scale.toMillis)
}

/** Names the terms in which a node leads, above the lines of the messages. */
const Terms = (props: { readonly stretches: ReadonlyArray<Stretch>; readonly scale: Scale }) => {
  const { scale, stretches } = props
  return (
    <>
      {stretches
        .filter(
          ({ from, untilMillis }) => from.isUp && from.role === "Leader" && scale.x(untilMillis) > left + 110
        )
        .map(({ from }) => (
          <text
            key={`${from.nodeId} ${from.atMillis}`}
            class={`lane-term ${colourOf(from.term)}`}
            x={Math.max(scale.x(from.atMillis) + 20, left + 6)}
            y={scale.y(from.nodeId) - 9}
          >
            {`${from.nodeId} leads term ${from.term}`}
          </text>
        ))}
    </>
  )
}

/**
 * The messages of one kind are one path: with an element for each, a long run would take longer than a frame.
 */
const Trips = (props: {
  readonly flights: ReadonlyArray<Flight>
  readonly scale: Scale
  readonly isNow?: boolean
}) => {
  const { flights, isNow, scale } = props
  const lines = new Map<string, string>()
  let crosses = ""
  for (const flight of flights) {
    const { dueMillis, endMillis = dueMillis, from, isLost, sentMillis, to } = flight
    // A message that a script neither delivers nor loses is drawn for one step, and half of its way.
    const arrivalMillis = endMillis ?? sentMillis + stepMillis
    if (sentMillis > scale.toMillis || arrivalMillis < scale.fromMillis) continue
    const part = isLost || endMillis === undefined ? 0.45 : 1
    const fromY = scale.y(from)
    const endX = scale.x(sentMillis + part * (arrivalMillis - sentMillis))
    const endY = Math.round(fromY + part * (scale.y(to) - fromY))
    const kind = isNow === true ? "now" : kindOf(flight)
    lines.set(kind, `${lines.get(kind) ?? ""}M${scale.x(sentMillis)} ${fromY}L${endX} ${endY}`)
    if (isLost) crosses += `M${endX} ${endY}m-3 -3 6 6m0 -6-6 6`
  }
  return (
    <>
      {Array.from(lines, ([kind, line]) => (
        <path key={kind} class={`trip ${kind}`} d={line} />
      ))}
      <path class="cross" d={crosses} />
    </>
  )
}

const kindOf = ({ entries, isLost, message }: Flight): string => {
  if (isLost) return "lost"
  const last = entries.at(-1)
  if (last !== undefined) return `entries ${colourOf(last.term)}`
  return message._tag === "PreVote" || message._tag === "RequestVote" ? "vote" : ""
}
