/**
 * Lets one environment variable, `TEST_SCALE`, make the tests smaller or larger. Tests pass their numbers of
 * seeds and their sizes through {@link scaled}, and the cases of exhaustive loops through {@link sample}.
 *
 * At scale 1, a test has the size that its source states, and CI runs that size. If the variable is not set,
 * `vitest.config.ts` gives `pnpm test` a smaller scale, to keep it quick. Use a scale above 1 to search for
 * rare bugs.
 */
const scaleText = process.env["TEST_SCALE"] ?? "1"

export const scale = Number(scaleText)

if (!(scale > 0 && Number.isFinite(scale)))
  throw new Error(
    `TEST_SCALE must be a positive number, such as 1 for the sizes of CI, but is "${scaleText}"`
  )

/**
 * Multiplies a number of seeds, rounds or items by the scale. The result is never below `least`, the smallest
 * number with which the test still checks what it claims.
 */
export const scaled = (count: number, least = 1): number => Math.max(least, Math.round(count * scale))

/**
 * Thins out the cases of an exhaustive loop. At scale 1 or above it keeps all of them, and at scale 0.25, for
 * example, every fourth. It always keeps the first case, the last one, and those for which `isBoundary` is
 * true.
 */
export const sample = <A>(
  cases: ReadonlyArray<A>,
  isBoundary: (item: A) => boolean = () => false
): ReadonlyArray<A> => {
  const stride = Math.max(1, Math.round(1 / scale))
  return cases.filter((item, index) => index % stride === 0 || index === cases.length - 1 || isBoundary(item))
}

/**
 * Whether this run includes the files named `*.slow.test.ts`. `vitest.config.ts` sets `TEST_SHORT` when it
 * leaves them out. Put `if (includesSlow)` before a heavy test that stays in a file of quick ones because it
 * shares their setup.
 */
export const includesSlow = process.env["TEST_SHORT"] === undefined
