/**
 * The animated picture in the middle of the learn page. It draws the nodes with the dashboard's `Ring`, and
 * adds the followers' election timers and the messages in transit.
 *
 * A `Moment` is the recorded state of one node from its `atMillis` on, and a `Flight` is a recorded message.
 *
 * The current time changes in every frame, and rendering the components that often would be too slow. So no
 * component reads the time. Whatever moves gets a computed signal as an SVG attribute, which Preact updates
 * directly.
 */
import type { Flight, Moment, Picture } from "../recording/Recording.ts"
import { type Geometry, geometryOf, onTheWay, Ring } from "@effect-raft/dashboard/picture/Ring"
import { colourOf, cross } from "@effect-raft/dashboard/picture/shapes"
import { computed, type ReadonlySignal } from "@preact/signals"
import { useMemo } from "preact/hooks"
import { Message, tilesOf } from "./shapes.tsx"

/** The props that everything that moves needs. */
interface MovingProps {
  readonly geometry: Geometry
  /** The current time. Read it only inside a `computed`. */
  readonly atMillis: ReadonlySignal<number>
}

// In the units of the SVG.
const minRingRadius = 168
const nodeRadius = 38

export const Cluster = (props: {
  readonly nodes: ReadonlySignal<Picture["nodes"]>
  readonly flights: ReadonlySignal<Picture["flights"]>
  /** The nodes that are cut off from the rest. They can still reach each other. */
  readonly apart: ReadonlySignal<Picture["apart"]>
  readonly atMillis: ReadonlySignal<number>
}) => {
  const { atMillis, flights } = props
  const nodes = props.nodes.value
  const apart = props.apart.value
  const ids = nodes.map(({ nodeId }) => nodeId)
  const geometry = useMemo(() => geometryOf(ids, minRingRadius, nodeRadius), [ids.join()])
  const isApart = (nodeId: string) => apart.some((id) => id === nodeId)
  const isCut = (one: string, other: string) => isApart(one) !== isApart(other)
  return (
    <Ring nodes={nodes} isCut={isCut} geometry={geometry}>
      {nodes.map((node) => (
        <ElectionTimer key={node.nodeId} node={node} geometry={geometry} atMillis={atMillis} />
      ))}
      <Flights flights={flights} geometry={geometry} atMillis={atMillis} />
    </Ring>
  )
}

/**
 * An arc around a follower that shrinks as its election timeout runs out. It is a full circle when the node's
 * recorded state last changed, and gone at the deadline. A story records no deadlines, so it has no arcs.
 */
const ElectionTimer = ({ atMillis, geometry, node }: MovingProps & { readonly node: Moment }) => {
  const { electionDeadlineMillis = 0, isUp, nodeId, role } = node
  const radius = geometry.nodeRadius + 8
  // The arc is the single dash of a dashed circle, whose gap is as long as the whole circle.
  const dashArray = useMemo(() => {
    const circumference = 2 * Math.PI * radius
    return computed(() => {
      const fractionLeft =
        (electionDeadlineMillis - atMillis.value) / (electionDeadlineMillis - node.atMillis)
      const arcLength = circumference * Math.min(1, Math.max(0, fractionLeft))
      return `${arcLength.toFixed(1)} ${circumference.toFixed(1)}`
    })
  }, [electionDeadlineMillis, node.atMillis, radius])
  if (!isUp || role !== "Follower" || electionDeadlineMillis <= node.atMillis) return null
  const [x, y] = geometry.placeOf(nodeId)
  return (
    <circle
      class="timer"
      r={radius}
      transform={`translate(${x.toFixed(1)} ${y.toFixed(1)}) rotate(-90)`}
      stroke-dasharray={dashArray}
    />
  )
}

/** The messages in transit. */
const Flights = (props: MovingProps & { readonly flights: ReadonlySignal<Picture["flights"]> }) => {
  const { atMillis, geometry } = props
  const flights = props.flights.value
  return (
    <>
      {flights.map((flight) => (
        <MovingMessage
          key={`${flight.from} ${flight.to} ${flight.sentMillis} ${flight.message._tag}`}
          flight={flight}
          waitingProgress={waitingProgressOf(flight, flights)}
          geometry={geometry}
          atMillis={atMillis}
        />
      ))}
    </>
  )
}

// The _progress_ of a message is 0 at its sender and 1 at its receiver. A lost message gets only halfway, and
// turns into a cross shortly before it disappears.
const lostEndProgress = 0.5
const lostCrossProgress = 0.4

const MovingMessage = (
  props: MovingProps & {
    readonly flight: Flight
    /** Where the message stands still, or `undefined` if it moves. */
    readonly waitingProgress: number | undefined
  }
) => {
  const { atMillis, flight, geometry, waitingProgress } = props
  const { showsCross, transform } = useMemo(() => {
    const { from, isLost, to } = flight
    // A message is wider the more entries it carries, so its path must end further from the nodes.
    const gapToNodes = 12 + 9 * tilesOf(flight).length
    const progress = computed(() => waitingProgress ?? progressAt(flight, atMillis.value))
    return {
      showsCross: computed(() => isLost && progress.value > lostCrossProgress),
      transform: computed(() => {
        const [x, y] = onTheWay(geometry, from, to, progress.value, gapToNodes)
        return `translate(${x.toFixed(1)} ${y.toFixed(1)})`
      })
    }
  }, [flight, waitingProgress, geometry])
  const term = "term" in flight.message ? flight.message.term : 1
  return (
    <g class={`flight ${colourOf(term)} ${flight.isLost ? "lost" : ""}`} transform={transform}>
      {showsCross.value ? (
        <path class="sign" d={cross} transform="scale(1.5)" />
      ) : (
        <Message flight={flight} />
      )}
    </g>
  )
}

/**
 * When a message arrived or was lost, or else when the simulated network will deliver it. It is `undefined`
 * for a message that a story neither delivers nor loses.
 */
const arrivalOf = ({ dueMillis, endMillis }: Flight): number | undefined => endMillis ?? dueMillis

const progressAt = (flight: Flight, atMillis: number): number => {
  const { isLost, sentMillis } = flight
  const arrivalMillis = arrivalOf(flight) ?? Infinity
  const elapsedFraction = (atMillis - sentMillis) / (arrivalMillis - sentMillis)
  return elapsedFraction * (isLost ? lostEndProgress : 1)
}

/**
 * The fixed progress of a message that has no arrival time, or `undefined` for any other message. Such
 * messages wait evenly spaced along their link, with the oldest nearest to the receiver.
 */
const waitingProgressOf = (flight: Flight, flights: ReadonlyArray<Flight>): number | undefined => {
  if (arrivalOf(flight) !== undefined) return undefined
  const waiting = flights.filter(
    (other) => other.from === flight.from && other.to === flight.to && arrivalOf(other) === undefined
  )
  return 1 - (waiting.indexOf(flight) + 1) / (waiting.length + 1)
}
