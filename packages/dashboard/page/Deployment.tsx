/**
 * The sections of the dashboard's cluster view that show the nodes' releases, running migrations, and the
 * archive. They come from the nodes' reports, which the server pushes.
 *
 * - A _release_ is one build of the application.
 * - The _archive_ is a bucket or directory to which the cluster continuously uploads backups and its log.
 */
import type { NodeFrame } from "@effect-raft/dashboard/internal/Contract"
import { isUp } from "./frames.ts"
import { describeMigration } from "./sentences.ts"

interface NodesProps {
  readonly nodes: ReadonlyArray<NodeFrame>
}

/** Lists the release of each node. For a node that is not up, this is the release in its last report. */
export const Releases = ({ nodes }: NodesProps) => (
  <section class="releases">
    <h2>Releases</h2>
    <ul>
      {nodes.map(({ id, release, state }) => (
        <li key={id}>
          <b>{id}</b> {release === undefined ? "–" : release.label}{" "}
          <code class="soft" title="API hash">
            {release?.apiHash}
          </code>
          {state !== "up" && <span class="soft">{` (${state})`}</span>}
        </li>
      ))}
    </ul>
  </section>
)

/**
 * Lists the nodes that are running a migration, and renders nothing if none is. This uses the nodes' reports
 * rather than `activity.ts`, because the state machines may not be readable while a migration runs.
 */
export const Migration = ({ nodes }: NodesProps) => {
  if (!nodes.some((node) => describeMigration(node) !== undefined)) return null
  return (
    <section class="migration">
      <h2>Migration</h2>
      <ul>
        {nodes.map((node) => {
          const progress = describeMigration(node)
          return progress !== undefined && <li key={node.id} class="bad">{`${node.id} ${progress}.`}</li>
        })}
        <li>Let it finish. A restart starts it over, and a rollback does not stop it.</li>
      </ul>
    </section>
  )
}

/**
 * Says how far the archive is behind the log. Only the leader reports a lag, and it is an estimate until a
 * new leader has found out where the archive ends.
 */
const describeLag = (leader: NodeFrame | undefined): string => {
  const lagMillis = leader?.archive?.lagMillis ?? null
  if (lagMillis === null) return "There is no report from a leader."
  if (leader?.archive?.isLagEstimated === true) {
    return "The new leader has not read the archive yet, so recent writes may be missing."
  }
  return lagMillis === 0
    ? "All writes are archived."
    : `The oldest unarchived write is ${(lagMillis / 1000).toFixed(1)} s old.`
}

export const Archive = ({ nodes }: NodesProps) => {
  // During a partition two nodes can claim to lead. The newest term comes first, so that its leader is found.
  const running = nodes.filter(isUp).toSorted((a, b) => b.term - a.term)
  const leader = running.find(({ role }) => role === "Leader")
  // This includes nodes without an `archive`, because this section is shown only if another node has one.
  const withProblem = running.filter(({ archive }) => archive === undefined || archive.problem !== null)
  const wasRestoredElsewhere = running.some(({ archive }) => archive?.continuedMarker !== undefined)
  return (
    <section class="archive">
      <h2>Archive</h2>
      <ul>
        <li>{describeLag(leader)}</li>
        {withProblem.map(({ archive, id }) => (
          <li key={id} class="bad">{`${id}: ${archive?.problem ?? "it is running without an archive"}`}</li>
        ))}
        {wasRestoredElsewhere && (
          <li class="bad">Another cluster has restored this cluster's history. Stop one of the two.</li>
        )}
      </ul>
    </section>
  )
}
