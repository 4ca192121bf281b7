/**
 * The timeouts of every cluster that runs on the real clock in the gate. With them a test has the same result
 * on a slow or busy host as on a fast one: a node that is starved for a moment is not taken for dead, and a
 * call does not give up on it.
 *
 * They cost almost no time. Members that start together elect a leader as soon as they are connected, and a
 * killed leader is replaced at once, because its connections close. A test that waits for one of these
 * timeouts to expire shortens that one, or runs on virtual time.
 *
 * The fault tests of the long run (`*.faults.test.ts`) do not use this module. They keep the defaults,
 * because users have those.
 */
const electionTimeout = 5_000
const callTimeout = 60_000

/** The `config` of a node that has peers. */
export const config = { electionTimeout, requestTimeout: callTimeout } as const

/**
 * The `config` of a sole member. It cannot lose an election, but it waits for one election timeout when it
 * first starts.
 */
export const soleConfig = { requestTimeout: callTimeout } as const

/** The `config` of a node in a cluster of this size. */
export const configFor = (size: number) => (size === 1 ? soleConfig : config)

/** The same as flags of `effect-raft serve` and `up`. */
export const flagsFor = (size: number): ReadonlyArray<string> => [
  ...(size === 1 ? [] : ["--election-timeout", `${electionTimeout}`]),
  ...["--request-timeout", `${callTimeout}`]
]

/** The options of a remote client. */
export const client = { timeout: callTimeout, connectTimeout: callTimeout / 2 } as const

/**
 * The same for a subcommand. `status` needs it most, because by default it waits only a second for each node.
 */
export const clientFlags: ReadonlyArray<string> = ["--timeout", `${callTimeout}`]
