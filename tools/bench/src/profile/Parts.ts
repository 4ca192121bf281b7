/**
 * The parts of the system, such as "WAL" or "socket", among which `pnpm run profile` divides the CPU time.
 *
 * A part is a set of source files. `Profile.ts` walks the stack of each sample from the running function
 * towards its callers, and charges the sample to the first file that belongs to a part. So the work that Node
 * and Effect do on behalf of one of our files counts for that file's part.
 */

type Rule = readonly [part: string, file: RegExp]

/**
 * The first rule that matches a file wins, so narrow patterns come before broad ones. For example, "reply"
 * gets all files of `core` that no earlier rule has claimed.
 */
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

/** The part of the file at `url`. It is `undefined` for Node, for dependencies, and if no rule matches. */
export const partOf = (url: string): string | undefined => {
  if (url.includes("node_modules/") || !url.startsWith("file:")) return undefined
  return rules.find(([, file]) => file.test(url))?.[0]
}

/**
 * The part for samples whose stack has no file of any other part: the event loop, sockets that wake up, and
 * fibers that are being resumed.
 */
export const runtime = "Node and Effect by themselves"

/** The part for the samples of V8's garbage collector. */
export const garbageCollection = "garbage collection"
