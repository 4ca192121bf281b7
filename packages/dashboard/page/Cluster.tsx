/** The picture of the cluster: its nodes, which of them reach each other, and what passes between them. */
import type { Frame, Hello, NodeFrame } from "@effect-raft/dashboard/internal/Contract"
import { useMemo } from "preact/hooks"
import * as Actions from "./actions.ts"
import { before, isCut } from "./frames.ts"
import {
  type Geometry,
  geometryOf,
  type NodeLook,
  onTheWay,
  pairsOf,
  type Point,
  Ring
} from "./picture/Ring.tsx"
import { colourOf, tick } from "./picture/shapes.tsx"
import { findBrokenLinks } from "./sentences.ts"
import * as state from "./state.ts"

const lookOf = ({ id, role, state, term }: NodeFrame): NodeLook => ({
  nodeId: id,
  isUp: state === "up" && role !== "Shutdown",
  absence: { up: "stops", unknown: "no report", starting: "starts", paused: "paused", down: "down" }[state],
  role: role === "Shutdown" ? "Follower" : role,
  term,
  votes: []
})

export const Cluster = ({ frame, hello }: { readonly frame: Frame; readonly hello: Hello }) => {
  const { cut, nodes } = frame
  const ids = nodes.map(({ id }) => id)
  const geometry = geometryOf(ids, 142, 41)
  const isLinkCut = (one: string, other: string) => isCut(cut, one, other)
  const broken = [...cut, ...findBrokenLinks(hello.members, frame, before(state.frames.value, frame, 1_000))]
  const up = nodes.filter(({ state }) => state === "up").map(({ id }) => id)
  return (
    <figure class="ring">
      <Ring nodes={nodes.map(lookOf)} isCut={(one, other) => isCut(broken, one, other)} geometry={geometry}>
        {hello.hasFaults && !hello.hasFixedLinks && <Cuts up={up} isCut={isLinkCut} geometry={geometry} />}
        <Traffic frame={frame} geometry={geometry} />
      </Ring>
      {frame.links.length > 0 && (
        <figcaption class="soft">
          The colour is the term. A dot stands for entries or heartbeats, a tick confirms them, ? asks for a
          vote.
        </figcaption>
      )}
    </figure>
  )
}

/** The parts of a link that the mouse can press. The keyboard has the same in the dialog of a node. */
const Cuts = (props: {
  readonly up: ReadonlyArray<string>
  readonly isCut: (one: string, other: string) => boolean
  readonly geometry: Geometry
}) => {
  const { geometry, isCut, up } = props
  return (
    <>
      {pairsOf(up).map(([one, other]) => {
        const [x1, y1] = onTheWay(geometry, one, other, 0, 4, 0)
        const [x2, y2] = onTheWay(geometry, one, other, 1, 4, 0)
        const wasCut = isCut(one, other)
        return (
          <line
            key={`${one} ${other}`}
            class={wasCut ? "press heal" : "press"}
            {...{ x1, y1, x2, y2 }}
            onClick={() => void Actions.toggle(one, other, wasCut)}
          >
            <title>{`${wasCut ? "Heal" : "Cut"} the link between ${one} and ${other}`}</title>
          </line>
        )
      })}
    </>
  )
}

/** Messages take a tenth of a millisecond, so a dot stands for many of them. */
const Traffic = ({ frame, geometry }: { readonly frame: Frame; readonly geometry: Geometry }) => {
  const from = before(state.frames.value, frame, 1_000)
  const up = new Set(frame.nodes.filter((node) => node.state === "up").map(({ id }) => id))
  return (
    <>
      {frame.links.map(({ link: [sender, receiver], passed }) => {
        if (!up.has(sender) || !up.has(receiver)) return null
        const previous =
          from?.links.find(({ link }) => link[0] === sender && link[1] === receiver)?.passed ?? {}
        const count = (tag: string) => Math.max(0, (passed[tag] ?? 0) - (previous[tag] ?? 0))
        const term = frame.nodes.find(({ id }) => id === sender)?.term ?? 1
        const ends = [
          onTheWay(geometry, sender, receiver, 0, 9),
          onTheWay(geometry, sender, receiver, 1, 9)
        ] as const
        return (
          <g key={`${sender} ${receiver}`} class={colourOf(term)}>
            <Dots kind="entries" count={count("AppendEntries")} ends={ends} />
            <Dots kind="yes" count={count("AppendEntriesAccepted") > 0 ? 1 : 0} ends={ends} />
            <Dots kind="vote" count={count("RequestVote") + count("PreVote") > 0 ? 1 : 0} ends={ends} />
          </g>
        )
      })}
    </>
  )
}

const maxDots = 3

const Dots = (props: {
  readonly kind: "entries" | "yes" | "vote"
  readonly count: number
  readonly ends: readonly [from: Point, to: Point]
}) => {
  const { count, ends, kind } = props
  const dots = Math.min(maxDots, Math.ceil(Math.log10(count + 1)))
  return useMemo(() => {
    const [[x1, y1], [x2, y2]] = ends
    return (
      <>
        {Array.from({ length: dots }, (_, at) => (
          <g
            key={at}
            class="dot"
            style={{
              "--from": `${x1.toFixed(1)}px ${y1.toFixed(1)}px`,
              "--to": `${x2.toFixed(1)}px ${y2.toFixed(1)}px`,
              "--part": `${at / dots}`
            }}
          >
            {kind === "entries" && <circle class="heartbeat" r={6} />}
            {kind === "yes" && (
              <>
                <circle class="paper" r={7.5} />
                <path class="sign" d={tick} transform="scale(.8)" />
              </>
            )}
            {kind === "vote" && (
              <>
                <circle class="paper" r={9.5} />
                <text class="question">?</text>
              </>
            )}
          </g>
        ))}
      </>
    )
  }, [dots, ends.join()])
}
