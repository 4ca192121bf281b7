/** Bugs of what a page shows: in the node, in the client of a web process, and in the page itself. */
import type { Bug } from "./Bug.ts"

const simulation = {
  unseen: "the simulator has no pages; they have a simulation of their own",
  test: "web/test/page/simulation",
  title: "show only states that have existed"
}

const oneState = {
  ...simulation,
  claim: "all live queries of a page show the same committed state (MachineAtoms.live)"
}
const neverBack = { ...simulation, claim: "the state of a page never goes back (MachineAtoms.live)" }
const included = {
  ...simulation,
  claim:
    "a command resolves when the live queries include it, and its optimistic update ends in the same batch (MachineAtoms.command)"
}

export const pageBugs: ReadonlyArray<Bug> = [
  {
    ...oneState,
    name: "pages: a set sends its results when a time slice ends, before all are up to date",
    file: "machines/live/QuerySets.ts",
    find: "if (!bringUpToDate()) {\n      onReady()\n      return undefined\n    }",
    replace: "if (!bringUpToDate()) onReady()"
  },
  {
    ...oneState,
    name: "pages: a remote client passes on each part of a transition",
    file: "machines/live/RemoteQuerySet.ts",
    find: "yield item.encode(toPart(part))",
    replace: "yield item.encode({ ...toPart(part), index })"
  },
  {
    ...oneState,
    name: "pages: a web process does not say that it has opened its set at another node",
    package: "web",
    file: "SharedQuerySets.ts",
    find: "isFirst = true\n        change = changeOpened",
    replace: "change = changeOpened"
  },
  {
    ...oneState,
    name: "pages: a page shows a new stream before it has answered all queries",
    package: "web",
    file: "page/View.ts",
    find: "nextIndex === undefined || all.some((each) => each.isOfState && !each.isCurrent && !each.refusal)",
    replace: "nextIndex === undefined"
  },
  {
    ...oneState,
    name: "pages: a page changes its queries one after the other",
    package: "web",
    file: "page/View.ts",
    find: "batch(() => all.forEach((answer) => answer.onChange(render(answer))))",
    replace: "all.forEach((answer) => batch(() => answer.onChange(render(answer))))"
  },
  {
    ...neverBack,
    name: "pages: a query joins its set without a linearizable read",
    file: "machines/live/QuerySets.ts",
    find: "host.afterCatchUp<true>({ next: () => true, close: watch.close }, onReady)",
    replace: "{ next: () => true as const, close: watch.close }\nonReady()"
  },
  {
    ...neverBack,
    name: "pages: a remote client passes on the newest of the waiting transitions first",
    file: "machines/live/RemoteQuerySet.ts",
    find: "received.forEach(receiver.add)\n        return Array.of(receiver.take())",
    replace: "return Array.reverse(Array.map(received, (bytes) => (receiver.add(bytes), receiver.take())))"
  },
  {
    ...neverBack,
    name: "pages: a page without a stream shows the answer before the latest again",
    package: "web",
    file: "page/View.ts",
    find: "Object.assign(query, { shown: result, isOfState, isStale: false, next: undefined })",
    replace: [
      "{ let [previous, latest] = [query.shown, result]",
      "Object.assign(query, { isOfState, isStale: false, next: undefined })",
      "const get = () => (query.isCurrent ? latest : previous)",
      'Object.defineProperty(query, "shown", { get, set: (other: Result) => (previous = latest = other) }) }'
    ].join("\n")
  },
  {
    ...included,
    name: "pages: a node reports a key as included as soon as it is watched",
    file: "machines/sessions/KeyTable.ts",
    find: "watcher.listeners.add(listener)\n    this.notifyIfKept(call)",
    replace: "watcher.listeners.add(listener)\n    this.notify(id)"
  },
  {
    ...included,
    name: "pages: a restored snapshot does not notify the watchers of its keys",
    file: "machines/replica/ReplicaTables.ts",
    find: "keys.onRestored()",
    replace: "void keys"
  },
  {
    ...included,
    name: "pages: a remote client does not hold back transitions until the node knows the key",
    file: "machines/live/RemoteQuerySet.ts",
    find: "if (awaitedKeys.size > 0) return undefined",
    replace: "void awaitedKeys"
  },
  {
    ...included,
    name: "pages: a command resolves with its reply, without waiting for the live queries",
    package: "web",
    file: "page/Commands.ts",
    find: "return Effect.raceFirst(shown.included.await, moveUntilIncluded)",
    replace: "return Effect.sync(() => view.dropCommand(shown))"
  },
  {
    ...included,
    name: "pages: a command with a declared error resolves without waiting for the live queries",
    package: "web",
    file: "page/Commands.ts",
    find: "if (Rpcs.hasRun(error)) return void (yield* Deferred.succeed(reply, Exit.fail(error)))",
    replace: "void Rpcs.hasRun"
  }
]
