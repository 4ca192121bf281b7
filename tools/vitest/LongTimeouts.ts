/**
 * Long timeouts for every cluster and client that runs on the real clock in the CI gate, the tests that each
 * change must pass. They give a test the same result on a slow or busy host as on a fast one: a node that
 * gets no CPU time for a moment is not taken for dead, and a call does not give up on it.
 *
 * They cost almost no time. Members that start together elect a leader as soon as they are connected, and a
 * killed leader is replaced at once, because its connections close. A test that waits for one of these
 * timeouts to expire shortens that one, or runs on virtual time.
 *
 * The fault tests (`*.faults.test.ts`), which are not in the gate, do not use this module. They keep the
 * default timeouts, because users have those.
 */

// Both are in milliseconds.
const electionTimeout = 5_000
const callTimeout = 60_000

/** The `config` of a node that has peers. */
export const config = { electionTimeout, requestTimeout: callTimeout } as const

/**
 * The `config` of the only member of a cluster. It keeps the default election timeout: it cannot lose an
 * election, and it waits for one election timeout when it first starts, so a long one would delay the test.
 */
export const soleConfig = { requestTimeout: callTimeout } as const

/** The `config` of a node in a cluster of this size. */
export const configFor = (size: number) => (size === 1 ? soleConfig : config)

/** The timeouts of {@link configFor}, as flags for `effect-raft serve` and `effect-raft up`. */
export const flagsFor = (size: number): ReadonlyArray<string> => [
  ...(size === 1 ? [] : ["--election-timeout", `${electionTimeout}`]),
  ...["--request-timeout", `${callTimeout}`]
]

/** The options of a remote client. */
export const client = { timeout: callTimeout, connectTimeout: callTimeout / 2 } as const

/**
 * The timeout for a CLI subcommand that calls a cluster. `status` needs it most, because by default it waits
 * only a second for each node.
 */
export const clientFlags: ReadonlyArray<string> = ["--timeout", `${callTimeout}`]
