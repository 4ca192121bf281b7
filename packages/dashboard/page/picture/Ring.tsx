/**
 * An SVG picture of a cluster: the nodes as circles on a ring, and a line for each link between two running
 * nodes. The dashboard and the interactive tutorial in `apps/learn` both use it, and draw their own messages
 * on top.
 *
 * A node's colour shows its term, and its shape shows its role: a leader is filled and has a halo, and a
 * candidate has a dashed outline. The styles are in `look.css` in this folder. All lengths are in the units
 * of the SVG, whose y axis points down.
 */
import type { ComponentChildren } from "preact"
import { colourOf } from "./shapes.tsx"

export type Point = readonly [x: number, y: number]

/** What the picture needs to know about a node. */
export interface NodeLook {
  readonly nodeId: string
  /** While this is false, `role` and `term` are the last ones that were known. */
  readonly isUp: boolean
  /** The label of the node while it is not up; by default "down". */
  readonly absence?: string
  /** Whether a node that is not up has left the cluster, or not joined it, and so is not missed. */
  readonly isOutside?: boolean
  readonly role: "Follower" | "PreCandidate" | "Candidate" | "Leader"
  readonly term: number
  /** The ids of the nodes that have voted for this candidate. Its own vote is drawn in any case. */
  readonly votes: ReadonlyArray<string>
}

/** The layout of the picture: its size, and where each node is. */
export interface Geometry {
  readonly ids: ReadonlyArray<string>
  readonly nodeRadius: number
  readonly width: number
  readonly height: number
  /** The direction from the ring's centre to a node, in radians. */
  readonly angleOf: (id: string) => number
  /** The centre of a node's circle. */
  readonly placeOf: (id: string) => Point
}

/**
 * Places the nodes evenly on a ring, clockwise from the top. The ring has at least the radius
 * `minRingRadius`, and grows if the nodes would otherwise overlap.
 */
export const geometryOf = (
  ids: ReadonlyArray<string>,
  minRingRadius: number,
  nodeRadius: number
): Geometry => {
  // The space that a node needs around its centre, including its halo or the dots for its votes.
  const margin = nodeRadius + 14
  // Neighbours on a ring of radius r are 2r·sin(π/n) apart, and that must be at least two margins.
  const radiusToFit = ids.length > 2 ? margin / Math.sin(Math.PI / ids.length) : 0
  const ringRadius = Math.max(minRingRadius, radiusToFit)
  const angleOf = (id: string) => (ids.indexOf(id) / ids.length) * 2 * Math.PI - Math.PI / 2
  const placeOf = (id: string): Point => {
    const angle = angleOf(id)
    return [margin + ringRadius * (1 + Math.cos(angle)), margin + ringRadius * (1 + Math.sin(angle))]
  }
  // With an odd number of nodes, none is at the very bottom of the ring. The picture ends below the lowest
  // one.
  const height = Math.max(...ids.map((id) => placeOf(id)[1])) + margin
  return { ids, nodeRadius, width: 2 * (ringRadius + margin), height, angleOf, placeOf }
}

/** Returns every unordered pair of different nodes once. */
export const pairsOf = (ids: ReadonlyArray<string>): ReadonlyArray<readonly [one: string, other: string]> =>
  ids.flatMap((one, at) => ids.slice(at + 1).map((other) => [one, other] as const))

/** Draws the nodes and their links, and `children` on top of them. */
export const Ring = (props: {
  readonly nodes: ReadonlyArray<NodeLook>
  /** Whether the link between two nodes is cut. */
  readonly isCut: (one: string, other: string) => boolean
  readonly geometry: Geometry
  readonly children?: ComponentChildren
}) => {
  const { children, geometry, isCut, nodes } = props
  const up = nodes.flatMap(({ isUp, nodeId }) => (isUp ? [nodeId] : []))
  return (
    <svg viewBox={`0 0 ${geometry.width} ${geometry.height}`} role="img" aria-label={describeLeaders(nodes)}>
      {pairsOf(up).map(([one, other]) => {
        const [x1, y1] = geometry.placeOf(one)
        const [x2, y2] = geometry.placeOf(other)
        const className = isCut(one, other) ? "link cut" : "link"
        return <line key={`${one} ${other}`} class={className} {...{ x1, y1, x2, y2 }} />
      })}
      {nodes.map((node) => (
        <Node key={node.nodeId} node={node} geometry={geometry} />
      ))}
      {children}
    </svg>
  )
}

/**
 * The text that screen readers get instead of the picture. During a partition, it can name several leaders.
 */
const describeLeaders = (nodes: ReadonlyArray<NodeLook>): string => {
  const leaders = nodes.filter(({ isUp, role }) => isUp && role === "Leader")
  return leaders.length === 0
    ? "No leader is known."
    : leaders.map(({ nodeId, term }) => `${nodeId} leads term ${term}.`).join(" ")
}

/** The class in `look.css` that gives a node its shape. */
const shapeOf = ({ isOutside = false, isUp, role }: NodeLook): string => {
  if (isOutside) return "outside"
  return isUp ? role : "down"
}

/** The word under a node's id. A running follower has none. */
const labelOf = ({ absence = "down", isUp, role }: NodeLook): string | undefined => {
  if (!isUp) return absence
  return { Leader: "leads", Candidate: "asks", PreCandidate: "asks", Follower: undefined }[role]
}

/**
 * Shortens a term so that it fits into a node's circle. A cluster that was restored from a backup has terms
 * of ten digits, of which only the last ones change from one election to the next.
 */
const shortenTerm = (term: number): string => {
  const digits = `${term}`
  return term < 10_000 ? digits : `…${digits.slice(-2)}`
}

/**
 * Draws one node. A candidate gets a small dot for each node of the cluster, arranged like the ring itself.
 * The dot is filled if that node has voted for the candidate.
 */
const Node = ({ geometry, node }: { readonly node: NodeLook; readonly geometry: Geometry }) => {
  const { angleOf, nodeRadius, placeOf } = geometry
  const [x, y] = placeOf(node.nodeId)
  const label = labelOf(node)
  const isCampaigning = node.isUp && (node.role === "Candidate" || node.role === "PreCandidate")
  const granted: ReadonlyArray<string> = [...node.votes, node.nodeId]
  return (
    <g
      class={`node ${colourOf(node.term)} ${shapeOf(node)}`}
      transform={`translate(${x.toFixed(1)} ${y.toFixed(1)})`}
    >
      <circle class="body" r={nodeRadius} />
      {node.isUp && node.role === "Leader" && <circle class="halo" r={nodeRadius + 7} />}
      {isCampaigning &&
        geometry.ids.map((id) => (
          <circle
            key={id}
            class={granted.includes(id) ? "vote granted" : "vote"}
            r={4.5}
            cx={Math.cos(angleOf(id)) * (nodeRadius + 11)}
            cy={Math.sin(angleOf(id)) * (nodeRadius + 11)}
          />
        ))}
      <text class="name" y={label === undefined ? 2 : -5}>
        {node.nodeId}
      </text>
      {label !== undefined && (
        <text class="role" y={10}>
          {label}
        </text>
      )}
      <text class="term" y={label === undefined ? 18 : 23.5}>{`term ${shortenTerm(node.term)}`}</text>
    </g>
  )
}

/**
 * Returns the position of a message that travels from one node to another.
 *
 * - `progress` goes from 0 at the sender to 1 at the receiver.
 * - `gap` is how far from the edge of each node the path ends. With the radius of the message as the gap, the
 *   message just touches the nodes.
 * - `sideways` shifts the path to the right of the direction of travel, so that a request and its reply pass
 *   each other instead of colliding.
 */
export const onTheWay = (
  { nodeRadius, placeOf }: Geometry,
  from: string,
  to: string,
  progress: number,
  gap: number,
  sideways = 7
): Point => {
  const [x1, y1] = placeOf(from)
  const [x2, y2] = placeOf(to)
  const dx = x2 - x1
  const dy = y2 - y1
  const distance = Math.hypot(dx, dy)
  // The ends of the path, as distances from the sender's centre.
  const start = nodeRadius + gap
  const end = distance - nodeRadius - gap
  // The position, as multiples of the vector (dx, dy) and of its perpendicular (-dy, dx).
  const along = (start + progress * (end - start)) / distance
  const aside = sideways / distance
  return [x1 + dx * along - dy * aside, y1 + dy * along + dx * aside]
}
