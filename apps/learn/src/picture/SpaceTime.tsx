/**
 * The space-time diagram at the bottom of the learn page. Time runs to the right, each node has a horizontal
 * _lane_, and each message is a line from one lane to another. A lane has the colour of the node's term, and
 * is thick while the node leads. `Timeline.tsx` chooses the visible range of time, and marks the current
 * time.
 *
 * A `Moment` is the recorded state of one node from its `atMillis` on, and a `Flight` is a recorded message.
 * A `Section` is one paragraph of a story, with the range of time that it describes. Lengths are in pixels.
 */
import type { Flight, Moment, RecordedNode } from "../recording/Recording.ts"
import { type Section, stepMillis } from "../recording/ScriptRecording.ts"
import { colourOf } from "@effect-raft/dashboard/picture/shapes"

/** The range of time that is visible, and the width of the diagram that shows it. */
export interface Viewport {
  readonly width: number
  readonly fromMillis: number
  readonly toMillis: number
}

/** Whether a diagram of this width gets the compact layout for phones. */
export const isNarrow = (width: number): boolean => width < 700

// The space around the lanes. The nodes' names are on the left, and the sections' numbers at the top.
const leftMargin = 44
const rightMargin = 14
const topMargin = 38
const bottomMargin = 32

/** Converts times and nodes into coordinates. */
interface Scale extends Viewport {
  readonly height: number
  readonly x: (millis: number) => number
  readonly y: (nodeId: string) => number
}

/** The x coordinate of a time, rounded to a tenth of a pixel. */
export const xOf = ({ fromMillis, toMillis, width }: Viewport, millis: number): number => {
  const pixelsPerMilli = (width - leftMargin - rightMargin) / (toMillis - fromMillis)
  return Math.round(10 * (leftMargin + (millis - fromMillis) * pixelsPerMilli)) / 10
}

const scaleOf = (viewport: Viewport, ids: ReadonlyArray<string>): Scale => {
  const laneHeight = isNarrow(viewport.width) ? 23 : 34
  return {
    ...viewport,
    height: topMargin + laneHeight * (ids.length - 1) + bottomMargin,
    x: (millis) => xOf(viewport, millis),
    y: (nodeId) => topMargin + ids.indexOf(nodeId) * laneHeight
  }
}

export const SpaceTime = (props: {
  readonly nodes: ReadonlyArray<RecordedNode>
  /** All messages of the recording. */
  readonly flights: ReadonlyArray<Flight>
  /** The messages that are in transit at the current time. They are drawn a second time, highlighted. */
  readonly inTransit: ReadonlyArray<Flight>
  /** The time at which the lanes end. */
  readonly endMillis: number
  readonly sections: ReadonlyArray<Section>
  /** The index of the current section. */
  readonly sectionIndex: number
  readonly viewport: Viewport
}) => {
  const { endMillis, flights, inTransit, nodes, sectionIndex, sections, viewport } = props
  const ids = nodes.map(({ id }) => id)
  const scale = scaleOf(viewport, ids)
  const { height, width, x, y } = scale
  const stretches = nodes.flatMap(({ moments }) => visibleStretches(moments, endMillis, scale))
  return (
    <svg width={width} height={height} viewBox={`0 0 ${width} ${height}`} aria-hidden="true">
      <Sections sections={sections} sectionIndex={sectionIndex} scale={scale} />
      {stretches.map(({ state, untilMillis }) => (
        <path
          key={`${state.nodeId} ${state.atMillis}`}
          class={`lane ${state.isUp ? `${colourOf(state.term)} ${state.role}` : "down"}`}
          d={`M${x(state.atMillis)} ${y(state.nodeId)}H${x(untilMillis)}`}
        />
      ))}
      <MessageLines flights={flights} scale={scale} />
      <MessageLines flights={inTransit} scale={scale} isHighlighted />
      <LeaderLabels stretches={stretches} scale={scale} />
      {/* This background of the nodes' names covers the lines that extend into the left margin. */}
      <rect class="names" width={leftMargin - 6} height={height} />
      {ids.map((id) => (
        <text key={id} class="lane-name" x={12} y={y(id) + 5}>
          {id}
        </text>
      ))}
    </svg>
  )
}

/** Shades the range of time of the current section, and writes each section's number at its start. */
const Sections = (props: {
  readonly sections: ReadonlyArray<Section>
  readonly sectionIndex: number
  readonly scale: Scale
}) => {
  const { scale, sectionIndex, sections } = props
  const { height, x } = scale
  const current = sections[sectionIndex]
  return (
    <>
      {current !== undefined && (
        <rect
          class="section"
          x={x(current.fromMillis)}
          width={Math.max(4, x(current.toMillis) - x(current.fromMillis))}
          height={height - 4}
        />
      )}
      {sections.map(({ fromMillis }, index) => (
        <text
          key={index}
          class={index === sectionIndex ? "number now" : "number"}
          x={x(fromMillis) + 6}
          y={14}
        >
          {index + 1}
        </text>
      ))}
    </>
  )
}

/** A piece of a lane, during which the node keeps its role and its term, and neither crashes nor restarts. */
interface Stretch {
  /** The node's state at the start of the stretch, which is at `state.atMillis`. */
  readonly state: Moment
  readonly untilMillis: number
}

/** Divides the moments of one node into stretches, and returns those that overlap the viewport. */
const visibleStretches = (
  moments: ReadonlyArray<Moment>,
  endMillis: number,
  scale: Scale
): ReadonlyArray<Stretch> => {
  const starts = moments.filter((moment, index) => {
    const before = moments[index - 1]
    if (before === undefined) return true
    return before.role !== moment.role || before.term !== moment.term || before.isUp !== moment.isUp
  })
  return starts
    .map((state, index) => ({ state, untilMillis: starts[index + 1]?.atMillis ?? endMillis }))
    .filter(({ state, untilMillis }) => untilMillis >= scale.fromMillis && state.atMillis <= scale.toMillis)
}

/** A stretch that ends within this distance of the left margin gets no label, for lack of room. */
const minLabelRoom = 110

/**
 * Writes a label such as "n1 leads term 2" above each stretch in which a node leads. If the stretch starts
 * before the viewport, its label stays at the left margin.
 */
const LeaderLabels = (props: { readonly stretches: ReadonlyArray<Stretch>; readonly scale: Scale }) => {
  const { scale, stretches } = props
  const labelled = stretches.filter(
    ({ state, untilMillis }) =>
      state.isUp && state.role === "Leader" && scale.x(untilMillis) > leftMargin + minLabelRoom
  )
  return (
    <>
      {labelled.map(({ state }) => (
        <text
          key={`${state.nodeId} ${state.atMillis}`}
          class={`lane-term ${colourOf(state.term)}`}
          x={Math.max(scale.x(state.atMillis) + 20, leftMargin + 6)}
          y={scale.y(state.nodeId) - 9}
        >
          {`${state.nodeId} leads term ${state.term}`}
        </text>
      ))}
    </>
  )
}

/** The line of a message that never arrives ends after this fraction of the way. */
const undeliveredFraction = 0.45

/** The SVG path of a small ✗ around the current point. */
const relativeCross = "m-3 -3 6 6m0 -6-6 6"

/**
 * Draws a line for each visible message, and a cross at the end of a lost one. All lines that look alike
 * share one SVG path. With an element for each message, a long recording would take more than a frame to
 * draw.
 */
const MessageLines = (props: {
  readonly flights: ReadonlyArray<Flight>
  readonly scale: Scale
  readonly isHighlighted?: boolean
}) => {
  const { flights, isHighlighted, scale } = props
  const pathsByClass = new Map<string, string>()
  let crosses = ""
  for (const flight of flights) {
    const { from, isLost, sentMillis, to } = flight
    // When the message arrived or was lost, or else when the simulated network will deliver it. A message
    // that a story neither delivers nor loses has no such time, and is drawn as if it took one step of the
    // story.
    const knownEndMillis = flight.endMillis ?? flight.dueMillis
    const endMillis = knownEndMillis ?? sentMillis + stepMillis
    if (sentMillis > scale.toMillis || endMillis < scale.fromMillis) continue

    const fraction = isLost || knownEndMillis === undefined ? undeliveredFraction : 1
    const startY = scale.y(from)
    const endX = scale.x(sentMillis + fraction * (endMillis - sentMillis))
    const endY = Math.round(startY + fraction * (scale.y(to) - startY))
    const line = `M${scale.x(sentMillis)} ${startY}L${endX} ${endY}`
    const className = isHighlighted === true ? "now" : classOf(flight)
    pathsByClass.set(className, (pathsByClass.get(className) ?? "") + line)
    if (isLost) crosses += `M${endX} ${endY}${relativeCross}`
  }
  return (
    <>
      {Array.from(pathsByClass, ([className, path]) => (
        <path key={className} class={`trip ${className}`} d={path} />
      ))}
      <path class="cross" d={crosses} />
    </>
  )
}

/** The CSS classes of a message's line. A message with entries has the colour of its last entry's term. */
const classOf = ({ entries, isLost, message }: Flight): string => {
  if (isLost) return "lost"
  const lastEntry = entries.at(-1)
  if (lastEntry !== undefined) return `entries ${colourOf(lastEntry.term)}`
  return message._tag === "PreVote" || message._tag === "RequestVote" ? "vote" : ""
}
