/**
 * Planted bugs that make a web page show something wrong. They are in the node, in the web server, which may
 * be a remote client of the node, and in the page's own code. The simulation of pages must detect each of
 * them. `Bug.ts` explains the fields of a planted bug.
 *
 * - A _query set_ has the live queries of one page. They change together, in _transitions_ from one state of
 *   the state machine to a later one. A node sends a large transition to a remote client in several _parts_.
 * - A page receives the states on a _stream_, and opens a new one after a reconnect.
 * - Each command has an idempotency _key_. The query set _watches_ the key, and reports the first state that
 *   _includes_ the command. The page then ends the command's optimistic update.
 * - A _slot_ is a key that a page reuses for one command after another, each with a higher number.
 * - A page sends commands without waiting for replies. To keep their order, each names the one that it
 *   _follows_.
 * - A live list is loaded in _ranges_ of rows, each of which is a live query.
 */
import type { Bug } from "./Bug.ts"

/** The fields that all these bugs share: they name the test that must fail. */
const failsPageSimulation = {
  unseen: "the cluster simulator has no web pages, which have a simulation of their own",
  test: "web/test/page/simulation.slow",
  title: "show only states that have existed"
}

// Each of the following adds one guarantee of `MachineAtoms`, for the bugs that break it.

const breaksSameState = {
  ...failsPageSimulation,
  claim: "all live queries of a page show the same committed state (MachineAtoms.live)"
}
const breaksNeverGoingBack = {
  ...failsPageSimulation,
  claim: "the state of a page never goes back (MachineAtoms.live)"
}
const breaksInclusion = {
  ...failsPageSimulation,
  claim:
    "a command resolves when the live queries include it, and its optimistic update ends in the same batch (MachineAtoms.command)"
}
const breaksCommandOrder = {
  ...failsPageSimulation,
  claim: "the commands of a page take effect in the order of their calls (MachineAtoms.command)"
}
const breaksWholeList = {
  ...failsPageSimulation,
  claim: "a list never loses a row, shows it twice, or hides it while loading (MachineAtoms.list)"
}

export const pageBugs: ReadonlyArray<Bug> = [
  {
    ...breaksSameState,
    name: "pages: a query set sends its results when a time slice ends, before all are up to date",
    file: "machines/live/QuerySets.ts",
    find: "onReady()\n      return undefined",
    replace: "onReady()"
  },
  {
    ...breaksSameState,
    name: "pages: a remote client passes on each part of a transition as if it were complete",
    file: "machines/live/QuerySetSender.ts",
    find: "yield item.encode(toPart(batch))",
    // The client recognizes the last part of a transition by its `index`.
    replace: "yield item.encode({ ...toPart(batch), index })"
  },
  {
    ...breaksSameState,
    name: "pages: a server does not tell the page that it has reopened its query set at another node",
    package: "web",
    file: "SharedQuerySets.ts",
    find: "isFirst = true\n        sendChange = sendToNode",
    replace: "sendChange = sendToNode"
  },
  {
    ...breaksSameState,
    name: "pages: a page shows results from a new stream before that stream has answered all queries",
    package: "web",
    file: "page/View.ts",
    find: "nextIndex === undefined || Array.from(queries).some(holdsStateBack)",
    replace: "nextIndex === undefined"
  },
  {
    ...breaksSameState,
    name: "pages: a page updates its queries one at a time instead of in one batch",
    package: "web",
    file: "page/View.ts",
    find: "batch(() => answers.forEach((answer) => answer.onChange(render(answer))))",
    replace: "answers.forEach((answer) => batch(() => answer.onChange(render(answer))))"
  },
  {
    ...breaksNeverGoingBack,
    name: "pages: a query joins its set without a linearizable read",
    file: "machines/live/QuerySets.ts",
    find: "options.afterBarrier<true>({ next: () => true, close: watch.close }, onReady)",
    // The query counts as confirmed at once, so a node that is behind may answer it.
    replace: "{ next: () => true as const, close: watch.close }\nonReady()"
  },
  {
    ...breaksNeverGoingBack,
    name: "pages: a remote client passes on the newest of the waiting transitions first",
    file: "machines/live/QuerySetReceiver.ts",
    find: "received.forEach(receiver.add)\n        return Array.of(receiver.take())",
    replace: "return Array.reverse(Array.map(received, (bytes) => (receiver.add(bytes), receiver.take())))"
  },
  {
    ...breaksNeverGoingBack,
    name: "pages: a page that has lost its stream goes back to a query's previous answer",
    package: "web",
    file: "page/View.ts",
    find: "setShown(query, next.result, next.isOfState)",
    // `shown` becomes a getter, which returns the previous answer while the current stream has not answered
    // the query.
    replace: [
      "{ let [previous, latest] = [query.shown, next.result]",
      "Object.assign(query, { isOfState: next.isOfState, next: undefined })",
      "const get = () => (query.isAnswered ? latest : previous)",
      'Object.defineProperty(query, "shown", { get, set: (other: Result) => (previous = latest = other) }) }'
    ].join("\n")
  },
  {
    ...breaksInclusion,
    name: "pages: a node reports a key as included as soon as it is watched",
    file: "machines/sessions/KeyTable.ts",
    find: "watcher.listeners.add(listener)\n    this.notifyIfKept(call)",
    replace: "watcher.listeners.add(listener)\n    this.notify(id)"
  },
  {
    ...failsPageSimulation,
    claim: "a command of a page takes effect at most once (MachineAtoms.command)",
    name: "pages: a slot runs a command with a lower number than its latest one",
    file: "machines/sessions/KeyTable.ts",
    find: "call.fingerprint > kept.fingerprint",
    // In a slot, the `fingerprint` is the command's number.
    replace: "call.fingerprint !== kept.fingerprint"
  },
  {
    ...breaksInclusion,
    name: "pages: a node reports a command as included when only an earlier one in its slot has run",
    file: "machines/sessions/KeyTable.ts",
    find: "(!isSlot || kept.fingerprint === fingerprint)",
    replace: "(!isSlot || fingerprint > 0)"
  },
  {
    ...breaksInclusion,
    name: "pages: a restored snapshot does not notify the watchers of its keys",
    file: "machines/replica/ReplicaTables.ts",
    find: "keys.onRestored()",
    replace: "void keys"
  },
  {
    ...breaksInclusion,
    name: "pages: a remote client passes on transitions before the node watches a new key",
    file: "machines/live/QuerySetReceiver.ts",
    find: "if (awaitedKeys.size > 0) return undefined",
    replace: "void awaitedKeys"
  },
  {
    ...breaksInclusion,
    name: "pages: a command resolves with its reply, without waiting for the live queries",
    package: "web",
    file: "page/Commands.ts",
    find: "return Effect.raceFirst(inView.included.await, keepLeavingSilentServers)",
    replace: "return Effect.sync(() => view.dropCommand(inView))"
  },
  {
    ...breaksInclusion,
    name: "pages: a command with a declared error resolves without waiting for the live queries",
    package: "web",
    file: "page/Commands.ts",
    find: "if (Rpcs.hasRun(error)) return yield* Effect.as(Deferred.succeed(reply, Exit.fail(error)), ran)",
    replace: "void Rpcs.hasRun"
  },
  {
    ...breaksInclusion,
    name: "pages: a page accepts a buffered state after its socket has closed and its queries have ended",
    package: "web",
    file: "page/LiveQueries.ts",
    find: "if (!Latch.isOpen(socket.ended)) receive(",
    replace: "receive("
  },
  {
    ...breaksInclusion,
    name: "pages: a query set watches only the latest key",
    file: "machines/live/WatchedKeys.ts",
    find: "if (watched.size >= maxWatchedKeys)",
    replace: "if (watched.size >= Math.min(1, maxWatchedKeys))"
  },
  {
    ...breaksInclusion,
    name: "pages: a page asks a new stream to watch only the first key of its pending commands",
    package: "web",
    file: "page/View.ts",
    find: "request: { after: shownIndex, keys }",
    replace: "request: { after: shownIndex, keys: keys.slice(0, 1) }"
  },
  {
    ...breaksCommandOrder,
    name: "pages: a server starts a command without waiting for the one that it follows",
    package: "web",
    file: "SocketQueue.ts",
    find: "if (follows === undefined) return enter(call, entry)",
    // `follows` is never `null`, so every command starts at once.
    replace: "if (follows !== null) return enter(call, entry)"
  },
  {
    ...breaksCommandOrder,
    name: "pages: a server runs the commands behind one that has failed",
    package: "web",
    file: "SocketQueue.ts",
    find: "entry.link.hasRun = hasRun",
    replace: 'entry.link.hasRun = hasRun || outcome === "answered"'
  },
  {
    ...breaksCommandOrder,
    name: "pages: a page does not say which command a new one follows",
    package: "web",
    file: "page/Commands.ts",
    find: "caller, ...follows, input",
    // Only the commands with an odd number leave it out.
    replace: "caller, ...(command.number % 2 === 0 && follows), input"
  },
  {
    ...breaksWholeList,
    name: "pages: a range of a list has a fixed number of rows instead of a fixed end",
    package: "web",
    file: "page/Lists.ts",
    find: "followOrFail({ through }, ",
    replace: "followOrFail({ limit: pageSize }, "
  },
  {
    ...breaksWholeList,
    name: "pages: a new range of a list has no rows until its own answer arrives",
    package: "web",
    file: "page/Lists.ts",
    find: "followOrFail({ through }, AsyncResult.success(rows))",
    replace: "followOrFail({ through })"
  },
  {
    ...breaksWholeList,
    name: "pages: a page moves on to a later state before a new range of a list is answered",
    package: "web",
    file: "page/View.ts",
    find: "isAnswered: false,\n      isStale: false",
    replace: "isAnswered: true,\n      isStale: false"
  },
  {
    ...breaksSameState,
    name: "pages: a server computes each patch from a query's first answer instead of its latest",
    package: "web",
    file: "SocketQueries.ts",
    find: "sent.set(label, exit.value)",
    replace: "if (!sent.has(label)) sent.set(label, exit.value)"
  }
]
