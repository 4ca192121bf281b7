/**
 * The panel "Change what happens". It has a row of buttons for each node, with which the reader crashes the
 * node, cuts it off, lets it time out or writes a command. Each button calls `state.act`.
 */
import type { Moment } from "./recording/Recording.ts"
import * as state from "./state.ts"
import type { UserAction } from "./Story.ts"

const nodes = state.staggered(state.nodes, "buttons")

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

type NodeId = Moment["nodeId"]

/** For a button that turns into its opposite. The second click of a double click would undo the first. */
const onFirstClick =
  (action: UserAction) =>
  ({ detail: clickCount }: MouseEvent): void => {
    if (clickCount <= 1) state.act(action)
  }

/** The buttons for one node. `apart` are the nodes that are now cut off from the rest. */
const NodeChanges = ({ apart, node }: { readonly node: Moment; readonly apart: ReadonlyArray<NodeId> }) => {
  const { isUp, nodeId } = node
  const isLeader = isUp && node.role === "Leader"
  // No timer fires by itself in a story, so only a story has buttons for heartbeats and timeouts.
  const isStory = !state.isSimulated.value
  // The row has no room for both "fsync" and "Cut off". With slow disks, nothing can happen without "fsync".
  const needsFsyncButton = state.hasSlowDisks.value
  return (
    <li>
      <b>{nodeId}</b>
      {isUp ? (
        <button
          class="harm"
          aria-label={`Crash ${nodeId}`}
          onClick={onFirstClick({ _tag: "Crash", node: nodeId })}
        >
          Crash
        </button>
      ) : (
        <button aria-label={`Restart ${nodeId}`} onClick={onFirstClick({ _tag: "Restart", node: nodeId })}>
          Restart
        </button>
      )}
      {needsFsyncButton ? (
        <button
          disabled={!isUp}
          aria-label={`fsync on ${nodeId}`}
          onClick={() => state.act({ _tag: "Flush", node: nodeId })}
        >
          fsync
        </button>
      ) : (
        partitionButton(nodeId, apart)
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

/** The button that moves a node into the group of nodes that are cut off, or out of it. */
const partitionButton = (nodeId: NodeId, apart: ReadonlyArray<NodeId>) => {
  const isApart = apart.includes(nodeId)
  const apartAfterClick = isApart ? apart.filter((id) => id !== nodeId) : [...apart, nodeId]
  const { ariaLabel, text } = partitionLabels(nodeId, apart)
  return (
    <button
      class={isApart ? "" : "harm"}
      aria-label={ariaLabel}
      onClick={onFirstClick({ _tag: "CutOff", nodes: apartAfterClick })}
    >
      {text}
    </button>
  )
}

const partitionLabels = (nodeId: NodeId, apart: ReadonlyArray<NodeId>) => {
  if (apart.includes(nodeId)) return { text: "Reconnect", ariaLabel: `Reconnect ${nodeId}` }
  const [firstApart] = apart
  if (firstApart === undefined) return { text: "Cut off", ariaLabel: `Cut off ${nodeId}` }
  // The nodes that are cut off can reach each other, so a further node joins them instead of being alone.
  return { text: `Join ${firstApart}`, ariaLabel: `Join ${firstApart} with ${nodeId}` }
}

/** The command that "Write" proposes: the first letter that is in no log, or a used one if none is left. */
const nextCommand = (): string => {
  const used = new Set(state.nodes.value.flatMap(({ entries }) => entries.map(({ text }) => text)))
  const letters = Array.from("abcdefghijklmnopqrstuvwxyz")
  return letters.find((letter) => !used.has(letter)) ?? letters[used.size % letters.length]!
}
