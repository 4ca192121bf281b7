/**
 * The page: a sentence, the cluster with its logs, the last two minutes, the keys of a store, and the
 * machines. Or the workflows.
 */
import type { Frame, Hello } from "@effect-raft/dashboard/internal/Contract"
import { Cluster } from "./Cluster.tsx"
import * as Actions from "./actions.ts"
import { leaderOf } from "./frames.ts"
import { Keys } from "./Keys.tsx"
import { Logs } from "./Logs.tsx"
import { Machines, Migration } from "./Machines.tsx"
import { NodeDialog } from "./NodeDialog.tsx"
import { Past } from "./Past.tsx"
import { findBlocker } from "./sentences.ts"
import * as state from "./state.ts"
import { Verdict } from "./Verdict.tsx"
import * as workflows from "./workflows/data.ts"
import { List } from "./workflows/List.tsx"
import { One } from "./workflows/One.tsx"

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
        {hello !== undefined && (
          <span class="soft">
            {`${hello.machine}, ${hello.group === null ? `cluster ${hello.clusterName}` : `group ${hello.group}`}${hello.servedBy === null ? "" : `, seen from ${hello.servedBy}`}`}
          </span>
        )}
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
        {hello !== undefined && state.isLost.value && <Lost hello={hello} />}
        {route.view === "list" && <List filter={route.filter} />}
        {route.view === "one" && hello !== undefined && (
          <One key={route.id} id={route.id} blocker={findBlocker("change workflows", hello)} />
        )}
        {isCluster && <Verdict />}
        {isCluster && hello !== undefined && frame !== undefined && (
          <>
            <Problems frame={frame} />
            <section class="cluster">
              <Cluster frame={frame} hello={hello} />
              <div class="all">
                <Logs frame={frame} hello={hello} />
                {hello.hasFaults && <Break frame={frame} hello={hello} />}
              </div>
            </section>
            <Migration nodes={frame.nodes} />
            <Past frame={frame} />
            {frame.keys !== null && <Keys blocker={findBlocker("change keys", hello)} />}
            <Machines nodes={frame.nodes} />
            <NodeDialog frame={frame} hello={hello} />
          </>
        )}
      </main>
    </>
  )
}

/** The page stays as it was, and leads to the other nodes. Those of `up` end with it. */
const Lost = ({ hello: { members, servedBy } }: { readonly hello: Hello }) => {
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

/** Not a live region, because the age in each sentence changes every second. */
const Problems = ({ frame }: { readonly frame: Frame }) => {
  const items = frame.nodes.flatMap(({ id, problems = [], state }) =>
    state === "up"
      ? problems.map((text, at) => (
          <li key={`${id} ${at}`}>
            <b class="bad">{id} reports:</b> {text}
          </li>
        ))
      : []
  )
  return items.length === 0 ? null : (
    <ul class="problems" aria-label="Current problems">
      {items}
    </ul>
  )
}

/** Faults that concern the whole cluster. */
const Break = ({ frame, hello }: { readonly frame: Frame; readonly hello: Hello }) => {
  const leader = leaderOf(frame)
  const isCut = frame.cut.length > 0
  return (
    <div class="break">
      <p class={Actions.problem.value === "" ? "soft" : "bad"} role="status">
        {Actions.problem.value ||
          `This cluster is yours to break.${hello.hasFixedLinks ? "" : " Press a link to cut it."}`}
      </p>
      <button
        class="harm"
        disabled={leader === undefined}
        onClick={() => leader !== undefined && void Actions.cause({ _tag: "Kill", node: leader.id })}
      >
        Kill the leader
      </button>
      {!hello.hasFixedLinks && (
        <>
          <button
            class="harm"
            disabled={!Actions.canSplit(frame, hello.members)}
            onClick={() => void Actions.split(frame, hello.members)}
          >
            Split the network
          </button>
          <button disabled={!isCut} onClick={() => void Actions.cause({ _tag: "Heal" })}>
            Heal
          </button>
        </>
      )}
      <button disabled={leader === undefined || Actions.isAdding.value} onClick={() => void Actions.add()}>
        {Actions.isAdding.value ? "Adding a node" : "Add a node"}
      </button>
    </div>
  )
}
