/**
 * The cluster at a moment of a run: the nodes on a ring, their election timeouts, and the messages between
 * them.
 */
import type { Flight, Moment, Picture } from "../recording/Recording.ts"
import { type Geometry, geometryOf, onTheWay, Ring } from "@effect-raft/dashboard/picture/Ring"
import { colourOf, cross } from "@effect-raft/dashboard/picture/shapes"
import { computed, type ReadonlySignal } from "@preact/signals"
import { useMemo } from "preact/hooks"
import { Message, tilesOf } from "./shapes.tsx"

/** What moves is bound to `atMillis`: a frame changes an attribute of it, and renders nothing again. */
interface MovingProps {
  readonly geometry: Geometry
  readonly atMillis: ReadonlySignal<number>
}

export const Cluster = (props: {
  readonly nodes: ReadonlySignal<Picture["nodes"]>
  readonly flights: ReadonlySignal<Picture["flights"]>
  readonly apart: ReadonlySignal<Picture["apart"]>
  readonly atMillis: ReadonlySignal<number>
}) => {
  const { atMillis, flights } = props
  const { value: nodes } = props.nodes
  const { value: apart } = props.apart
  const ids = nodes.map(({ nodeId }) => nodeId)
  const geometry = useMemo(() => geometryOf(ids, 168, 38), [ids.join()])
  const isCut = (one: string, other: string) =>
    apart.some((id) => id === one) !== apart.some((id) => id === other)
  return (
    <Ring nodes={nodes} isCut={isCut} geometry={geometry}>
      {nodes.map((node) => (
        <Timer key={node.nodeId} node={node} geometry={geometry} atMillis={atMillis} />
      ))}
      <Flights flights={flights} geometry={geometry} atMillis={atMillis} />
    </Ring>
  )
}

/** How much of its election timeout a follower has left. */
const Timer = ({ atMillis, geometry, node }: MovingProps & { readonly node: Moment }) => {
  const { electionDeadlineMillis = 0, isUp, nodeId, role } = node
  const radius = geometry.nodeRadius + 8
  const dashes = useMemo(() => {
    const length = 2 * Math.PI * radius
    return computed(() => {
      const part = (electionDeadlineMillis - atMillis.value) / (electionDeadlineMillis - node.atMillis)
      return `${(length * Math.min(1, Math.max(0, part))).toFixed(1)} ${length.toFixed(1)}`
    })
  }, [electionDeadlineMillis, node.atMillis, radius])
  if (!isUp || role !== "Follower" || electionDeadlineMillis <= node.atMillis) return null
  const [x, y] = geometry.placeOf(nodeId)
  return (
    <circle
      class="timer"
      r={radius}
      transform={`translate(${x.toFixed(1)} ${y.toFixed(1)}) rotate(-90)`}
      stroke-dasharray={dashes}
    />
  )
}

/** The messages in transit. */
const Flights = (props: MovingProps & { readonly flights: ReadonlySignal<Picture["flights"]> }) => {
  const { atMillis, geometry } = props
  const { value: flights } = props.flights
  return (
    <>
      {flights.map((flight) => (
        <Moving
          key={`${flight.from} ${flight.to} ${flight.sentMillis} ${flight.message._tag}`}
          flight={flight}
          waitingAt={waitingAt(flight, flights)}
          geometry={geometry}
          atMillis={atMillis}
        />
      ))}
    </>
  )
}

const Moving = (
  props: MovingProps & {
    readonly flight: Flight
    readonly waitingAt: number | undefined
  }
) => {
  const { atMillis, flight, geometry, waitingAt } = props
  const { isOver, transform } = useMemo(() => {
    const { from, isLost, to } = flight
    const size = 12 + 9 * tilesOf(flight).length
    const part = computed(() => waitingAt ?? partOf(flight, atMillis.value))
    return {
      isOver: computed(() => isLost && part.value > 0.4),
      transform: computed(() => {
        const [x, y] = onTheWay(geometry, from, to, part.value, size)
        return `translate(${x.toFixed(1)} ${y.toFixed(1)})`
      })
    }
  }, [flight, waitingAt, geometry])
  const term = "term" in flight.message ? flight.message.term : 1
  return (
    <g class={`flight ${colourOf(term)} ${flight.isLost ? "lost" : ""}`} transform={transform}>
      {isOver.value ? <path class="sign" d={cross} transform="scale(1.5)" /> : <Message flight={flight} />}
    </g>
  )
}

const arrivalOf = ({ dueMillis, endMillis = dueMillis }: Flight): number | undefined => endMillis

/** How much of its way is behind a message. A lost one gets half as far. */
const partOf = (flight: Flight, atMillis: number): number => {
  const { isLost, sentMillis } = flight
  const arrivalMillis = arrivalOf(flight) ?? Infinity
  return ((atMillis - sentMillis) / (arrivalMillis - sentMillis)) * (isLost ? 0.5 : 1)
}

/** Messages that a script has not delivered yet wait behind each other. */
const waitingAt = (flight: Flight, flights: ReadonlyArray<Flight>): number | undefined => {
  if (arrivalOf(flight) !== undefined) return undefined
  const waiting = flights.filter(
    (other) => other.from === flight.from && other.to === flight.to && arrivalOf(other) === undefined
  )
  return 1 - (waiting.indexOf(flight) + 1) / (waiting.length + 1)
}
