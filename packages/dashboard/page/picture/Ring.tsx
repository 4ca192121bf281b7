/** Nodes on a ring, and the links between them. A role is a shape. */
import type { ComponentChildren } from "preact"
import { colourOf } from "./shapes.tsx"

export type Point = readonly [x: number, y: number]

export interface NodeLook {
  readonly nodeId: string
  /** While a node is down, the rest is what it last was. */
  readonly isUp: boolean
  /** What is written on it while it is not up; by default `down`. */
  readonly absence?: string
  readonly role: "Follower" | "PreCandidate" | "Candidate" | "Leader"
  readonly term: number
  /** The votes that a candidate has received. */
  readonly votes: ReadonlyArray<string>
}

/** Where the nodes are. */
export interface Geometry {
  readonly ids: ReadonlyArray<string>
  readonly nodeRadius: number
  readonly width: number
  readonly height: number
  readonly angleOf: (id: string) => number
  readonly placeOf: (id: string) => Point
}

/** `radius` is that of the ring, which grows if there are many nodes. */
export const geometryOf = (ids: ReadonlyArray<string>, radius: number, nodeRadius: number): Geometry => {
  const margin = nodeRadius + 14
  const ringRadius = Math.max(radius, ids.length > 2 ? margin / Math.sin(Math.PI / ids.length) : 0)
  const angleOf = (id: string) => (ids.indexOf(id) / ids.length) * 2 * Math.PI - Math.PI / 2
  const placeOf = (id: string): Point => {
    const angle = angleOf(id)
    return [margin + ringRadius * (1 + Math.cos(angle)), margin + ringRadius * (1 + Math.sin(angle))]
  }
  // An odd number of nodes leaves space at the bottom.
  const height = Math.max(...ids.map((id) => placeOf(id)[1])) + margin
  return { ids, nodeRadius, width: 2 * (ringRadius + margin), height, angleOf, placeOf }
}

/** Each pair of nodes once. */
export const pairsOf = (ids: ReadonlyArray<string>): ReadonlyArray<readonly [one: string, other: string]> =>
  ids.flatMap((one, at) => ids.slice(at + 1).map((other) => [one, other] as const))

/** The nodes and their links. `children` is drawn above them. */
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
    <svg viewBox={`0 0 ${geometry.width} ${geometry.height}`} role="img" aria-label={describe(nodes)}>
      {pairsOf(up).map(([one, other]) => {
        const [[x1, y1], [x2, y2]] = [geometry.placeOf(one), geometry.placeOf(other)]
        const look = isCut(one, other) ? "link cut" : "link"
        return <line key={`${one} ${other}`} class={look} {...{ x1, y1, x2, y2 }} />
      })}
      {nodes.map((node) => (
        <Node key={node.nodeId} node={node} geometry={geometry} />
      ))}
      {children}
    </svg>
  )
}

const describe = (nodes: ReadonlyArray<NodeLook>): string => {
  const leaders = nodes.filter(({ isUp, role }) => isUp && role === "Leader")
  return leaders.length === 0
    ? "No leader is known."
    : leaders.map(({ nodeId, term }) => `${nodeId} leads term ${term}.`).join(" ")
}

const roleOf = ({ absence = "down", isUp, role }: NodeLook): string | undefined => {
  if (!isUp) return absence
  return { Leader: "leads", Candidate: "asks", PreCandidate: "asks", Follower: undefined }[role]
}

/**
 * A restored cluster has terms of ten digits. A circle has space for the last ones, which are those that
 * change.
 */
const shortenTerm = (term: number): string => (term < 10_000 ? `${term}` : `…${`${term}`.slice(-2)}`)

const Node = ({ geometry, node }: { readonly node: NodeLook; readonly geometry: Geometry }) => {
  const { angleOf, nodeRadius, placeOf } = geometry
  const [x, y] = placeOf(node.nodeId)
  const role = roleOf(node)
  const isAsking = node.isUp && (node.role === "Candidate" || node.role === "PreCandidate")
  const granted: ReadonlyArray<string> = [...node.votes, node.nodeId]
  return (
    <g
      class={`node ${colourOf(node.term)} ${node.isUp ? node.role : "down"}`}
      transform={`translate(${x.toFixed(1)} ${y.toFixed(1)})`}
    >
      <circle class="body" r={nodeRadius} />
      {node.isUp && node.role === "Leader" && <circle class="halo" r={nodeRadius + 7} />}
      {isAsking &&
        geometry.ids.map((id) => (
          <circle
            key={id}
            class={granted.includes(id) ? "vote granted" : "vote"}
            r={4.5}
            cx={Math.cos(angleOf(id)) * (nodeRadius + 11)}
            cy={Math.sin(angleOf(id)) * (nodeRadius + 11)}
          />
        ))}
      <text class="name" y={role === undefined ? 2 : -5}>
        {node.nodeId}
      </text>
      {role !== undefined && (
        <text class="role" y={10}>
          {role}
        </text>
      )}
      <text class="term" y={role === undefined ? 18 : 23.5}>{`term ${shortenTerm(node.term)}`}</text>
    </g>
  )
}

/**
 * Where a message of this size is on its way. It goes from edge to edge, a little aside of the line, so that
 * a question and its answer pass each other.
 */
export const onTheWay = (
  { nodeRadius, placeOf }: Geometry,
  from: string,
  to: string,
  part: number,
  size: number,
  pixelsAside = 7
): Point => {
  const [[x1, y1], [x2, y2]] = [placeOf(from), placeOf(to)]
  const [dx, dy] = [x2 - x1, y2 - y1]
  const distance = Math.hypot(dx, dy)
  const [start, end] = [nodeRadius + size, distance - nodeRadius - size]
  const along = (start + part * (end - start)) / distance
  const aside = pixelsAside / distance
  return [x1 + dx * along - dy * aside, y1 + dy * along + dx * aside]
}
