/**
 * Fixtures for the tests of callers and `allow` rules: a club that can ban its members, and the _set-ups_ in
 * which it runs. A set-up has an in-memory state machine or a SQL machine, and calls from the node's own
 * process or from a remote client (`layerClient`). The nodes and clients are real, and run on virtual time
 * over a network in memory.
 *
 * - A _web user_ is a user of the application. It may call a method only if that method's `allow` rule
 *   returns `true`. What the rule returns is its _verdict_.
 * - An _operator_ skips those rules. The node's own process is one, and so is each client that passes the
 *   state machine's `allow.operate`, or every client if there is no such rule.
 * - A client that is an operator may call on behalf of a web user, as a web server does.
 * - A client's _role_, such as "reader", comes from its certificate, and limits the client regardless of
 *   rules.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as MemoryClientTransport from "@effect-raft/core/internal/service/ports/MemoryClientTransport"
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import { afterRedirect } from "../../../../tests/support/ForwardingFollower.ts"
import { AccessDenied, RaftError, specificOf } from "@effect-raft/core/RaftError"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as SqlMachine from "../../src/SqlMachine.ts"

/** A caller as the handlers report it, such as "web ann". */
export const show = ({ id, kind }: Caller.Caller) => `${kind} ${id}`
export const success = Schema.String
const banPayload = { id: Schema.String }
const anyone = () => true

/** How often the query `Banned` has run since the last `resetGrantAndCounts`. */
export let bannedQueryRuns = 0

/**
 * A permission that can expire without any write to the state, like one that depends on the clock. The tests
 * expire it by hand. `checks` counts the runs of the rule `hasGrant`.
 */
export const grant = { hasExpired: false, checks: 0 }
const hasGrant = () => {
  grant.checks += 1
  return !grant.hasExpired
}

/** A test file that uses `grant` or `bannedQueryRuns` passes this to `beforeEach`. */
export const resetGrantAndCounts = (): void => {
  bannedQueryRuns = 0
  grant.hasExpired = false
  grant.checks = 0
}

/** The queries that don't read the state, and so fit both kinds of state machine. */
const commonQueries = {
  WhoAmI: {
    success,
    allow: anyone,
    read: (_: unknown, __: object, { caller }: StateMachine.QueryMeta) => show(caller)
  },
  /** Here the handler checks the grant, and not the rule. */
  ExpiringLink: {
    success,
    allow: anyone,
    read: () => {
      if (grant.hasExpired) throw new AccessDenied({ kind: "PermissionDenied", detail: "it has expired" })
      return "secret"
    }
  },
  WithoutRule: { success, read: () => "secret" },
  /** Only `true` grants access, so this rule denies everyone. */
  WithTruthyRule: { success, allow: () => 1 as never, read: () => "secret" }
}

/** A rule that accepts every caller who has an id and is not banned. */
const isMember = (banned: ReadonlyArray<string>, _: object, { id }: Caller.Caller) =>
  id !== null && !banned.includes(id)

/** A club, whose state is the list of banned ids. */
export class InMemory extends StateMachine.Service<InMemory>()("test/Club", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    /** Any member may call it. It changes nothing, and replies with its caller. */
    Sign: { success, allow: isMember, apply: (state, _, { caller }) => ({ state, success: show(caller) }) },
    Ban: { payload: banPayload, apply: (banned, { id }) => ({ state: [...banned, id] }) },
    ScheduleBanSelf: {
      allow: anyone,
      apply: (state, _, meta) => {
        meta.schedule("BanSelf", {})
        return { state }
      }
    },
    /** Adds its own caller to the list, so that a test can see who the caller of a timer is. */
    BanSelf: { apply: (banned, _, { caller }) => ({ state: [...banned, show(caller)] }) }
  },
  queries: {
    ...commonQueries,
    Banned: {
      success,
      allow: isMember,
      read: (banned) => {
        bannedQueryRuns += 1
        return banned.join()
      }
    },
    Granted: { success, allow: hasGrant, read: (banned) => banned.join() },
    /** It reads its caller only while exactly one id is banned. */
    SometimesPersonal: {
      success,
      allow: anyone,
      read: (banned, _, meta) => (banned.length === 1 ? show(meta.caller) : "all")
    }
  }
}) {}

const readBanned = (sql: SqlMachine.ReadSql) => sql.all`SELECT id FROM banned`.map(({ id }) => String(id))

/** The same club as a SQL machine. */
export class InSql extends SqlMachine.Service<InSql>()("test/Club", {
  migrations: ["CREATE TABLE banned (id TEXT) STRICT"],
  commands: {
    Sign: {
      success,
      allow: (sql, _, caller) => isMember(readBanned(sql), _, caller),
      apply: (_, __, { caller }) => ({ success: show(caller) })
    },
    Ban: {
      payload: banPayload,
      apply: (sql, { id }) => {
        sql.run`INSERT INTO banned VALUES (${id})`
      }
    },
    ScheduleBanSelf: { allow: anyone, apply: (_, __, meta) => meta.schedule("BanSelf", {}) },
    BanSelf: {
      apply: (sql, _, { caller }) => {
        sql.run`INSERT INTO banned VALUES (${show(caller)})`
      }
    }
  },
  queries: {
    ...commonQueries,
    Banned: {
      success,
      allow: (sql, _, caller) => isMember(readBanned(sql), _, caller),
      read: (sql) => {
        bannedQueryRuns += 1
        return readBanned(sql).join()
      }
    },
    Granted: { success, allow: hasGrant, read: (sql) => readBanned(sql).join() },
    SometimesPersonal: {
      success,
      allow: anyone,
      read: (sql, _, meta) => (readBanned(sql).length === 1 ? show(meta.caller) : "all")
    }
  }
}) {}

/** A later version of `InMemory`. Any client may open a session, but only "root" is an operator. */
export class Restricted extends StateMachine.Service<Restricted>()("test/Club", {
  previous: InMemory,
  allow: { operate: (_, { id }) => id === "root", session: anyone }
}) {}

/** Makes an effect call as the web user with this id, or as an anonymous visitor. */
export const asWebUser = (id: string | null) => Effect.provideService(Caller.Current, Caller.web(id))
export const client = (id: string, role?: Caller.Caller["role"]): Caller.Caller => ({
  kind: "client",
  id,
  role
})

/** The kind of a denial, such as "PermissionDenied", or else the name of the error. */
const describeError = (error: unknown) => {
  if (!(error instanceof RaftError)) return String(error)
  const reason = specificOf(error.reason)
  return reason._tag === "AccessDenied" ? reason.kind : reason._tag
}

/** The nodes to which a remote client can be connected. A follower passes commands on to the leader. */
export const entryNodes = ["the leader", "a follower"] as const
type EntryNode = (typeof entryNodes)[number]

interface Setup {
  /** The class of the state machine. */
  readonly machine: object
  /**
   * Makes the calls come from a remote client with this identity. By default they are made inside the node.
   */
  readonly remoteCaller?: Caller.Caller | undefined
  /** The node to which the remote client connects, by default the leader. */
  readonly entryNode?: EntryNode
}

/** Enough virtual time for a call to be answered, and for subscribers to get its effects. */
export const settleMillis = 200

/**
 * Starts a cluster, and returns the state machine's methods as `club`, together with helpers. The result has
 * the types of `InMemory`, so a test with other methods has to cast `club`.
 */
export const start = Effect.fnUntraced(function* ({
  entryNode = "the leader",
  machine,
  remoteCaller
}: Setup) {
  const Club = machine as typeof InMemory
  const cluster = yield* RaftTest.make(Club, { size: entryNode === "the leader" ? 1 : 2 })
  expect(yield* cluster.awaitLeader()).toBe("n1")
  yield* cluster.advance("1 second")
  // A follower redirects a new client to the leader at first. `afterRedirect` gets past that step.
  const clientService =
    entryNode === "the leader"
      ? cluster.node("n1")["~clientService"]
      : afterRedirect(cluster.node("n2")["~clientService"])

  /** Builds a remote client. In place of a login, the node is simply told who the connection's caller is. */
  const connect = Effect.fnUntraced(function* (caller: Caller.Caller) {
    const network = yield* MemoryClientTransport.make
    yield* network.listen("n1", {
      ...clientService,
      accept: (options) => clientService.accept({ ...options, caller })
    })
    // Closing the client's session takes virtual time, so the clock must run while its scope closes.
    const scope = yield* Effect.acquireRelease(Scope.make(), (opened) =>
      Effect.orDie(cluster.drive(Scope.close(opened, Exit.void)))
    )
    const { clusterName, groupId } = clientService.handshake()
    const layer = Layer.provide(
      Club.layerClient({ endpoints: ["n1"], clusterName, groupId }),
      Layer.succeed(RaftClientTransport, network.transport)
    )
    return Context.get(yield* Layer.buildWithScope(layer, scope), Club)
  })
  const club = remoteCaller === undefined ? cluster.client(Club) : yield* connect(remoteCaller)

  /** Makes the calls one after another, and returns the result of each, or the description of its error. */
  const run = (...calls: ReadonlyArray<Effect.Effect<unknown, unknown>>) =>
    Caller.Current.use((caller) => {
      const all = Effect.forEach(
        calls,
        Effect.catch((error) => Effect.succeed(describeError(error)))
      )
      return cluster.drive(caller === undefined ? Caller.asServer(all) : all)
    })

  /**
   * Subscribes as a web user. Returns an array that grows with each item of the stream. If the stream fails,
   * the description of the error is the last item.
   */
  const follow = Effect.fnUntraced(function* (id: string, stream: Stream.Stream<string, unknown>) {
    const seen: Array<string> = []
    yield* stream.pipe(
      Stream.catch((error) => Stream.succeed(describeError(error))),
      Stream.runForEach((item) => Effect.sync(() => seen.push(item))),
      asWebUser(id),
      Effect.forkScoped({ startImmediately: true })
    )
    yield* cluster.advance(settleMillis)
    return seen
  })

  /** Bans an id as an operator, and waits until subscribers have seen it. */
  const ban = (id: string) => Effect.andThen(run(club.Ban({ id })), cluster.advance(settleMillis))
  return { ban, clientService, club, cluster, follow, run }
})

const rootAsWriter = client("root", "writer")

export const setups: ReadonlyArray<readonly [title: string, setup: Setup]> = [
  ["in memory, in a node", { machine: InMemory }],
  ["in memory, through an anonymous client", { machine: InMemory, remoteCaller: Caller.anonymousClient }],
  [
    "in a later version with allow.operate, through a client with the role writer",
    { machine: Restricted, remoteCaller: rootAsWriter }
  ],
  [
    "in memory, through an anonymous client at a follower",
    { machine: InMemory, remoteCaller: Caller.anonymousClient, entryNode: "a follower" }
  ],
  [
    "in SQL, through a client with the role writer at a follower",
    { machine: InSql, remoteCaller: rootAsWriter, entryNode: "a follower" }
  ],
  ["in SQL, in a node", { machine: InSql }],
  ["in SQL, through a client with the role writer", { machine: InSql, remoteCaller: rootAsWriter }]
]
