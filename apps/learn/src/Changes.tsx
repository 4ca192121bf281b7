/** Buttons for each node: crash it, cut it off, let it time out, write a command. */
import type { Moment } from "./recording/Recording.ts"
import * as state from "./state.ts"

/** The next letter that is in no log. */
const nextCommand = (): string => {
  const used = new Set(state.nodes.value.flatMap(({ entries }) => entries.map(({ text }) => text)))
  const letters = Array.from("abcdefghijklmnopqrstuvwxyz")
  return letters.find((letter) => !used.has(letter)) ?? letters[used.size % letters.length]!
}

const nodes = state.inTurn(state.nodes, 2)

export const Changes = () => (
  <section class="changes">
    <h2>Change what happens</h2>
    <ul>
      {nodes.value.map((node) => (
        <NodeChanges key={node.nodeId} node={node} apart={state.apart.value} />
      ))}
    </ul>
  </section>
)

const NodeChanges = ({
  apart,
  node
}: {
  readonly node: Moment
  readonly apart: ReadonlyArray<Moment["nodeId"]>
}) => {
  const { isUp, nodeId } = node
  const isLeader = isUp && node.role === "Leader"
  const isApart = apart.includes(nodeId)
  const isStory = !state.isSimulated.value
  const without = apart.filter((id) => id !== nodeId)
  const [first] = apart
  // Nodes that are cut off reach each other, so another one joins them.
  const joining = first === undefined ? "Cut off" : `Join ${first}`
  const linkName = isApart ? "Reconnect" : joining
  // There is no space for both, and with slow disks nothing happens without it.
  const hasFlush = state.hasSlowDisks.value
  return (
    <li>
      <b>{nodeId}</b>
      {isUp ? (
        <button
          class="harm"
          aria-label={`Crash ${nodeId}`}
          onClick={() => state.act({ _tag: "Crash", node: nodeId })}
        >
          Crash
        </button>
      ) : (
        <button aria-label={`Restart ${nodeId}`} onClick={() => state.act({ _tag: "Restart", node: nodeId })}>
          Restart
        </button>
      )}
      {hasFlush ? (
        <button
          disabled={!isUp}
          aria-label={`fsync on ${nodeId}`}
          onClick={() => state.act({ _tag: "Flush", node: nodeId })}
        >
          fsync
        </button>
      ) : (
        <button
          class={isApart ? "" : "harm"}
          aria-label={`${linkName}${isApart || first === undefined ? "" : " with"} ${nodeId}`}
          onClick={() => state.act({ _tag: "CutOff", nodes: isApart ? without : [...apart, nodeId] })}
        >
          {linkName}
        </button>
      )}
      {isLeader && (
        <button
          aria-label={`Write a command at ${nodeId}`}
          onClick={() => state.act({ _tag: "Propose", node: nodeId, command: nextCommand() })}
        >
          Write
        </button>
      )}
      {isLeader && isStory && (
        <button
          class="wide"
          aria-label={`Heartbeat from ${nodeId}`}
          onClick={() => state.act({ _tag: "Heartbeat", node: nodeId })}
        >
          Heartbeat
        </button>
      )}
      {isUp && !isLeader && isStory && (
        <button
          aria-label={`Let ${nodeId} time out`}
          onClick={() => state.act({ _tag: "TimeOut", node: nodeId })}
        >
          Time out
        </button>
      )}
    </li>
  )
}
