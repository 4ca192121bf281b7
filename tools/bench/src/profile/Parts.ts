/**
 * The parts that the time of an operation is divided into, by the file that was running: the nearest file of
 * this project, counting from the function that was at work outwards. So what Node and Effect do on behalf of
 * a file counts as that file's.
 */

type Rule = readonly [part: string, file: RegExp]

/** The first that fits counts. */
const rules: ReadonlyArray<Rule> = [
  ["frame", /transport-tcp\/src\/internal\/(frames|clients\/ClientFrame)/],
  ["socket", /transport-tcp\/src\//],
  ["WAL", /storage-file\/src\/|node\/LogWriter/],
  ["mailbox", /node\/Mailbox|calls\/ForwardDedup/],
  ["log", /consensus\/RaftLog|raft\/model\/(LogEntry|LogIndex)/],
  ["replicate", /consensus\/(Replication|Progress|LogMatching)|raft\/snapshots\/|node\/RoleFibers/],
  [
    "apply",
    /node\/Applier|machines\/(replica|sessions)\/|kv\/src\/(KvMachine|internal\/(machine\/KvSnapshot|store\/))/
  ],
  ["step", /raft\/consensus\/|node\/(Actor|Turn|Outbox|Peers|IncomingMessages)/],
  ["client's call", /core\/src\/internal\/service\/client\//],
  ["reply", /core\/src\//],
  ["cluster storage", /packages\/workflows\/src\//],
  ["command codec", /kv\/src\//],
  ["load generator", /bench\/src\/(load|ClosedLoop)/]
]

/** The part of a file of this project; `undefined` for other files. */
export const partOf = (url: string): string | undefined => {
  if (url.includes("node_modules/") || !url.startsWith("file:")) return undefined
  return rules.find(([, file]) => file.test(url))?.[0]
}

/** What no file of ours asked for: the event loop, sockets as they wake, fibers as they are resumed. */
export const runtime = "Node and Effect by themselves"
export const garbage = "garbage collection"
