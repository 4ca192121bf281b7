/**
 * The root component of the dashboard. The URL's fragment selects one of three views (see
 * `workflows/route.ts`): the cluster, the list of workflows, or one workflow. The cluster view shows a
 * headline, the nodes with their logs, charts of the last two minutes, the keys of the key-value store, and
 * the state machines.
 *
 * The page renders two kinds of event from its server (see `Contract.ts`), both of which are `undefined`
 * until the first one arrives. `hello` describes the members and what the server can do. A _frame_ is the
 * state of the cluster at one moment.
 *
 * The server is either a node, or a process that has started a local cluster, such as `effect-raft up`. Only
 * the latter can offer _faults_, such as killing a node or cutting a link.
 */
import type { Frame, Hello } from "@effect-raft/dashboard/internal/Contract"
import { ActionButton } from "./ActionButton.tsx"
import { Cluster } from "./Cluster.tsx"
import { Archive, Migration, Releases } from "./Deployment.tsx"
import * as Actions from "./actions.ts"
import { leaderOf } from "./frames.ts"
import { Keys } from "./Keys.tsx"
import { Logs } from "./Logs.tsx"
import { Machines } from "./Machines.tsx"
import { NodeDialog } from "./NodeDialog.tsx"
import { Past } from "./Past.tsx"
import { findBlocker } from "./sentences.ts"
import * as state from "./state.ts"
import { Verdict } from "./Verdict.tsx"
import * as workflows from "./workflows/data.ts"
import { List } from "./workflows/List.tsx"
import { One } from "./workflows/One.tsx"
import { Problem } from "./workflows/parts.tsx"

export const Page = () => {
  const { value: hello } = state.hello
  const { value: frame } = state.frame
  const { value: route } = workflows.route
  const isCluster = route.view === "cluster"
  return (
    <>
      <header>
        <a class="mark" href="./">
          effect-raft
        </a>
        {hello !== undefined && <span class="soft">{describeCluster(hello)}</span>}
        <nav aria-label="Pages">
          {hello?.hasWorkflows === true && (
            <>
              <a href="#cluster" aria-current={isCluster ? "page" : undefined}>
                Cluster
              </a>
              <a href="#workflows" aria-current={isCluster ? undefined : "page"}>
                Workflows
              </a>
            </>
          )}
          <a href="./docs">API</a>
        </nav>
      </header>
      <main>
        {route.view === "list" && <List filter={route.filter} />}
        {route.view === "one" && hello !== undefined && (
          <One key={route.id} id={route.id} blocker={findBlocker("change workflows", hello)} />
        )}
        {isCluster && <Verdict />}
        {isCluster && hello !== undefined && frame !== undefined && (
          <>
            <section class="cluster">
              <Cluster frame={frame} hello={hello} />
              <div class="all">
                {hello.hasFaults && <ClusterFaults frame={frame} hello={hello} />}
                <Logs frame={frame} hello={hello} />
              </div>
            </section>
            <Past frame={frame} />
            {frame.keys !== null && <Keys blocker={findBlocker("change keys", hello)} />}
            {frame.nodes.some(({ release }) => release !== undefined) && <Releases nodes={frame.nodes} />}
            {frame.nodes.some(({ archive }) => archive !== undefined) && <Archive nodes={frame.nodes} />}
            <Machines />
            <NodeDialog frame={frame} hello={hello} />
          </>
        )}
        {/* These come and go by themselves, so they stick to the window's bottom, where they move nothing. */}
        <div class="banners">
          {isCluster && frame !== undefined && <Problems frame={frame} />}
          {isCluster && frame !== undefined && <Migration nodes={frame.nodes} />}
          {!isCluster && <Problem />}
          {hello !== undefined && state.isLost.value && <ConnectionLost hello={hello} />}
        </div>
      </main>
    </>
  )
}

/** The subtitle of the page, such as "Counter, cluster demo, seen from n1". */
const describeCluster = ({ clusterName, group, machine, servedBy }: Hello): string => {
  const scope = group === null ? `cluster ${clusterName}` : `group ${group}`
  const viewpoint = servedBy === null ? "" : `, seen from ${servedBy}`
  return `${machine}, ${scope}${viewpoint}`
}

/**
 * The banner for a server that has stopped responding. The page keeps showing the last frame, and the banner
 * links to the dashboards of the other nodes.
 */
const ConnectionLost = ({ hello: { members, servedBy } }: { readonly hello: Hello }) => {
  // `servedBy` is `null` if the server has started the nodes. They end with it, so links would lead nowhere.
  const others = servedBy === null ? [] : members.filter(({ id, url }) => url !== null && id !== servedBy)
  return (
    <p class="lost" role="alert">
      {`${servedBy ?? "The process that serves this page"} has stopped responding. This is its last report. `}
      {others.length > 0 && "Continue at "}
      {others.map(({ id, url }) => (
        <a key={id} href={url!}>
          {id}
        </a>
      ))}
    </p>
  )
}

/**
 * Lists the problems that the running nodes report. This is deliberately not an ARIA live region: each
 * sentence contains an age that changes every second, so a screen reader would keep repeating it.
 */
const Problems = ({ frame }: { readonly frame: Frame }) => {
  const items = frame.nodes.flatMap(({ id, problems = [], state }) =>
    state === "up"
      ? problems.map((text, index) => (
          <li key={`${id} ${index}`}>
            <b class="bad">{id} reports:</b> {text}
          </li>
        ))
      : []
  )
  return items.length === 0 ? null : (
    <ul class="problems" aria-label="Current problems" tabIndex={0}>
      {items}
    </ul>
  )
}

/**
 * The buttons for the faults that concern the whole cluster. They are above the rows of the nodes, because a
 * new row would otherwise take their place under the pointer.
 */
const ClusterFaults = ({ frame, hello }: { readonly frame: Frame; readonly hello: Hello }) => {
  const leader = leaderOf(frame)
  const hasCutLinks = frame.cut.length > 0
  return (
    <div class="break">
      <p class="soft">
        {`This cluster is yours to break.${hello.hasFixedLinks ? "" : " Press a line between two nodes to cut their link."}`}
      </p>
      <ActionButton
        class="harm"
        isDisabled={leader === undefined}
        action={() => Actions.cause({ _tag: "Kill", node: leader!.id })}
      >
        Kill the leader
      </ActionButton>
      {!hello.hasFixedLinks && (
        <>
          <ActionButton
            class="harm"
            isDisabled={!Actions.canSplit(frame, hello.members)}
            action={() => Actions.split(frame, hello.members)}
          >
            Split the network
          </ActionButton>
          <ActionButton isDisabled={!hasCutLinks} action={() => Actions.cause({ _tag: "Heal" })}>
            Heal
          </ActionButton>
        </>
      )}
      <ActionButton
        class="add"
        isDisabled={leader === undefined || Actions.isAddingNode.value}
        action={Actions.addNode}
      >
        {Actions.isAddingNode.value ? "Adding a node" : "Add a node"}
      </ActionButton>
    </div>
  )
}
