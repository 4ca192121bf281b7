/** Bugs of what a page shows: in the node, in the client of a web process, and in the page itself. */
import type { Bug } from "./Bug.ts"

const simulation = {
  unseen: "the simulator has no pages; they have a simulation of their own",
  test: "web/test/page/simulation.slow",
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

const inOrder = {
  ...simulation,
  claim: "the commands of a page take effect in the order of their calls (MachineAtoms.command)"
}
const wholeList = {
  ...simulation,
  claim: "a list never loses, doubles or blanks a row (MachineAtoms.list)"
}

export const pageBugs: ReadonlyArray<Bug> = [
  {
    ...oneState,
    name: "pages: a set sends its results when a time slice ends, before all are up to date",
    file: "machines/live/QuerySets.ts",
    find: "onReady()\n      return undefined",
    replace: "onReady()"
  },
  {
    ...oneState,
    name: "pages: a remote client passes on each part of a transition",
    file: "machines/live/QuerySetSender.ts",
    find: "yield item.encode(toPart(batch))",
    replace: "yield item.encode({ ...toPart(batch), index })"
  },
  {
    ...oneState,
    name: "pages: a web process does not say that it has opened its set at another node",
    package: "web",
    file: "SharedQuerySets.ts",
    find: "isFirst = true\n        sendChange = sendToNode",
    replace: "sendChange = sendToNode"
  },
  {
    ...oneState,
    name: "pages: a page shows a new stream before it has answered all queries",
    package: "web",
    file: "page/View.ts",
    find: "nextIndex === undefined || Array.from(queries).some(holdsStateBack)",
    replace: "nextIndex === undefined"
  },
  {
    ...oneState,
    name: "pages: a page changes its queries one after the other",
    package: "web",
    file: "page/View.ts",
    find: "batch(() => answers.forEach((answer) => answer.onChange(render(answer))))",
    replace: "answers.forEach((answer) => batch(() => answer.onChange(render(answer))))"
  },
  {
    ...neverBack,
    name: "pages: a query joins its set without a linearizable read",
    file: "machines/live/QuerySets.ts",
    find: "options.afterBarrier<true>({ next: () => true, close: watch.close }, onReady)",
    replace: "{ next: () => true as const, close: watch.close }\nonReady()"
  },
  {
    ...neverBack,
    name: "pages: a remote client passes on the newest of the waiting transitions first",
    file: "machines/live/QuerySetReceiver.ts",
    find: "received.forEach(receiver.add)\n        return Array.of(receiver.take())",
    replace: "return Array.reverse(Array.map(received, (bytes) => (receiver.add(bytes), receiver.take())))"
  },
  {
    ...neverBack,
    name: "pages: a page without a stream shows the answer before the latest again",
    package: "web",
    file: "page/View.ts",
    find: "setShown(query, next.result, next.isOfState)",
    replace: [
      "{ let [previous, latest] = [query.shown, next.result]",
      "Object.assign(query, { isOfState: next.isOfState, next: undefined })",
      "const get = () => (query.isAnswered ? latest : previous)",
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
    ...simulation,
    claim: "a command of a page takes effect at most once (MachineAtoms.command)",
    name: "pages: a slot accepts an earlier number",
    file: "machines/sessions/KeyTable.ts",
    find: "call.fingerprint > kept.fingerprint",
    replace: "call.fingerprint !== kept.fingerprint"
  },
  {
    ...included,
    name: "pages: a slot's earlier command counts as its latest one",
    file: "machines/sessions/KeyTable.ts",
    find: "(!isSlot || kept.fingerprint === fingerprint)",
    replace: "(!isSlot || fingerprint > 0)"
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
    file: "machines/live/QuerySetReceiver.ts",
    find: "if (awaitedKeys.size > 0) return undefined",
    replace: "void awaitedKeys"
  },
  {
    ...included,
    name: "pages: a command resolves with its reply, without waiting for the live queries",
    package: "web",
    file: "page/Commands.ts",
    find: "return Effect.raceFirst(inView.included.await, keepLeavingSilentServers)",
    replace: "return Effect.sync(() => view.dropCommand(inView))"
  },
  {
    ...included,
    name: "pages: a command with a declared error resolves without waiting for the live queries",
    package: "web",
    file: "page/Commands.ts",
    find: "if (Rpcs.hasRun(error)) return yield* Effect.as(Deferred.succeed(reply, Exit.fail(error)), ran)",
    replace: "void Rpcs.hasRun"
  },
  {
    ...included,
    name: "pages: a state that arrives with its socket's close counts, although its queries have ended",
    package: "web",
    file: "page/LiveQueries.ts",
    find: "if (!Latch.isOpen(socket.ended)) receive(",
    replace: "receive("
  },
  {
    ...included,
    name: "pages: a set watches only the latest key",
    file: "machines/live/WatchedKeys.ts",
    find: "if (watched.size >= maxWatchedKeys)",
    replace: "if (watched.size >= Math.min(1, maxWatchedKeys))"
  },
  {
    ...included,
    name: "pages: a new stream learns only the first of the keys that were sent",
    package: "web",
    file: "page/View.ts",
    find: "request: { after: shownIndex, keys }",
    replace: "request: { after: shownIndex, keys: keys.slice(0, 1) }"
  },
  {
    ...inOrder,
    name: "pages: a server does not let a command wait for the one that it follows",
    package: "web",
    file: "SocketQueue.ts",
    find: "if (follows === undefined) return enter(call, entry)",
    replace: "if (follows !== null) return enter(call, entry)"
  },
  {
    ...inOrder,
    name: "pages: a server runs the commands behind one that has failed",
    package: "web",
    file: "SocketQueue.ts",
    find: "entry.link.hasRun = hasRun",
    replace: 'entry.link.hasRun = hasRun || outcome === "answered"'
  },
  {
    ...inOrder,
    name: "pages: a page does not say which command a new one follows",
    package: "web",
    file: "page/Commands.ts",
    find: "caller, ...follows, input",
    replace: "caller, ...(command.number % 2 === 0 && follows), input"
  },
  {
    ...wholeList,
    name: "pages: a page of a list keeps its size instead of its end",
    package: "web",
    file: "page/Lists.ts",
    find: "followOrFail({ through }, ",
    replace: "followOrFail({ limit: pageSize }, "
  },
  {
    ...wholeList,
    name: "pages: a new page of a list has no rows until its own answer arrives",
    package: "web",
    file: "page/Lists.ts",
    find: "followOrFail({ through }, AsyncResult.success(rows))",
    replace: "followOrFail({ through })"
  },
  {
    ...wholeList,
    name: "pages: a new page of a list does not hold back the other queries",
    package: "web",
    file: "page/View.ts",
    find: "isAnswered: false,\n      isStale: false",
    replace: "isAnswered: true,\n      isStale: false"
  },
  {
    ...oneState,
    name: "pages: a server makes each patch for the first answer that it has sent",
    package: "web",
    file: "SocketQueries.ts",
    find: "sent.set(label, exit.value)",
    replace: "if (!sent.has(label)) sent.set(label, exit.value)"
  }
]
