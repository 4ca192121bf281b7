/**
 * The dashboard's picture of the cluster: the nodes on a ring, the links between them, and moving dots for
 * the messages on those links. `picture/Ring.tsx` draws the nodes and links. This file feeds it, and adds the
 * dots and the controls that cut a link.
 *
 * A _frame_ is the state of the cluster at one moment, and `hello` describes the members and what the server
 * can do (see `Contract.ts`). A link is _cut_ if a user has told the server to drop its messages, which only
 * the server of a local cluster can do. It is _broken_ if it is cut, or if two running voters have lost their
 * connection.
 */
import type { Frame, Hello, Link, NodeFrame } from "@effect-raft/dashboard/internal/Contract"
import { useMemo } from "preact/hooks"
import { useAction } from "./ActionButton.tsx"
import * as Actions from "./actions.ts"
import { frameBefore, isCut } from "./frames.ts"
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
import { findBrokenLinks, isOutside } from "./quorums.ts"
import * as state from "./state.ts"

// Sizes, in the units of the SVG.
const ringRadius = 142
const nodeRadius = 41
/** How far from the edge of a node the clickable part of a link ends. */
const clickableGap = 4
/** How far from the edge of a node the path of a dot ends. This is about the radius of the largest dot. */
const dotGap = 9

/** The picture compares the newest frame with one that is about this much older. */
const lookBackMillis = 1_000

/** The label of a node that is not running normally. If its state is `up`, the node is shutting down. */
const absenceLabels = {
  up: "stops",
  unknown: "no report",
  starting: "starts",
  paused: "paused",
  down: "down"
}

/** A node that is not a member, such as a removed one, is drawn neither as a follower nor as failed. */
const lookOf = ({ id, role, state, term }: NodeFrame, isMember: boolean): NodeLook => ({
  nodeId: id,
  isUp: state === "up" && role !== "Shutdown" && isMember,
  absence: isMember || state === "starting" ? absenceLabels[state] : "outside",
  isOutside: !isMember,
  role: role === "Shutdown" ? "Follower" : role,
  term,
  // Frames don't say which votes a candidate has received.
  votes: []
})

export const Cluster = ({ frame, hello }: { readonly frame: Frame; readonly hello: Hello }) => {
  const { cut, nodes } = frame
  const ids = nodes.map(({ id }) => id)
  const geometry = geometryOf(ids, ringRadius, nodeRadius)
  const earlier = frameBefore(state.frames.value, frame, lookBackMillis)
  const broken = [...cut, ...findBrokenLinks(hello.members, frame, earlier)]
  const canCutLinks = hello.hasFaults && !hello.hasFixedLinks
  const looks = nodes.map((node) => lookOf(node, !isOutside(hello.members, node.id)))
  const up = looks.filter(({ isUp }) => isUp).map(({ nodeId }) => nodeId)
  return (
    <figure class="ring">
      <Ring nodes={looks} isCut={(one, other) => isCut(broken, one, other)} geometry={geometry}>
        {canCutLinks &&
          pairsOf(up).map(([one, other]) => (
            <ClickableLink
              key={`${one} ${other}`}
              ends={[one, other]}
              wasCut={isCut(cut, one, other)}
              geometry={geometry}
            />
          ))}
        <Traffic frame={frame} up={up} geometry={geometry} />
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

/**
 * A wide, transparent line over a link. A click on it cuts the link, or heals it if it is cut. Keyboard users
 * find the same actions in `NodeDialog`.
 */
const ClickableLink = (props: {
  readonly ends: Link
  readonly wasCut: boolean
  readonly geometry: Geometry
}) => {
  const { ends, geometry, wasCut } = props
  const [one, other] = ends
  const { onClick } = useAction(() => Actions.toggleLink(one, other, wasCut))
  const sideways = 0
  const [x1, y1] = onTheWay(geometry, one, other, 0, clickableGap, sideways)
  const [x2, y2] = onTheWay(geometry, one, other, 1, clickableGap, sideways)
  return (
    <line class={wasCut ? "press heal" : "press"} {...{ x1, y1, x2, y2, onClick }}>
      <title>{`${wasCut ? "Heal" : "Cut"} the link between ${one} and ${other}`}</title>
    </line>
  )
}

/**
 * Shows which kinds of message have passed on each link in about the last second. A real message takes about
 * a tenth of a millisecond, which is too fast to show, so a dot stands for many messages. Dots have the
 * colour of the sender's term.
 */
const Traffic = (props: {
  readonly frame: Frame
  readonly up: ReadonlyArray<string>
  readonly geometry: Geometry
}) => {
  const { frame, geometry, up } = props
  const earlier = frameBefore(state.frames.value, frame, lookBackMillis)
  return (
    <>
      {frame.links.map(({ link: [sender, receiver], passed }) => {
        if (!up.includes(sender) || !up.includes(receiver)) return null
        // `passed` has running totals, so the recent messages are the difference between two frames.
        const passedEarlier =
          earlier?.links.find(({ link }) => link[0] === sender && link[1] === receiver)?.passed ?? {}
        const count = (tag: string) => Math.max(0, (passed[tag] ?? 0) - (passedEarlier[tag] ?? 0))
        const term = frame.nodes.find(({ id }) => id === sender)?.term ?? 1
        const ends = [
          onTheWay(geometry, sender, receiver, 0, dotGap),
          onTheWay(geometry, sender, receiver, 1, dotGap)
        ] as const
        return (
          <g key={`${sender} ${receiver}`} class={colourOf(term)}>
            <Dots kind="entries" count={count("AppendEntries")} ends={ends} />
            <Dots kind="accepted" count={count("AppendEntriesAccepted") > 0 ? 1 : 0} ends={ends} />
            <Dots kind="vote" count={count("RequestVote") + count("PreVote") > 0 ? 1 : 0} ends={ends} />
          </g>
        )
      })}
    </>
  )
}

const maxDots = 3

/**
 * The dots for `count` messages of one kind: one dot for up to 9 messages, two for up to 99, and three for
 * more.
 *
 * The animation is in `look.css`. It moves each dot from `--from` to `--to`, over and over. `--part` is the
 * dot's head start, which spreads the dots evenly along the link.
 */
const Dots = (props: {
  readonly kind: "entries" | "accepted" | "vote"
  readonly count: number
  readonly ends: readonly [from: Point, to: Point]
}) => {
  const { count, ends, kind } = props
  const dotCount = Math.min(maxDots, Math.ceil(Math.log10(count + 1)))
  // `ends` is a new array in every render, so the dependencies contain its text instead.
  return useMemo(() => {
    const [[x1, y1], [x2, y2]] = ends
    return (
      <>
        {Array.from({ length: dotCount }, (_, index) => (
          <g
            key={index}
            class="dot"
            style={{
              "--from": `${x1.toFixed(1)}px ${y1.toFixed(1)}px`,
              "--to": `${x2.toFixed(1)}px ${y2.toFixed(1)}px`,
              "--part": `${index / dotCount}`
            }}
          >
            {kind === "entries" && <circle class="heartbeat" r={6} />}
            {kind === "accepted" && (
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
  }, [dotCount, ends.join()])
}
