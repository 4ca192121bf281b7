/**
 * `TEST_SCALE` multiplies the seeds, sizes and exhaustive loops of tests. 1 is the size that a test states,
 * and that CI runs. `vitest.config.ts` gives `pnpm test` a smaller default. A larger value searches for rare
 * bugs.
 */
const text = process.env["TEST_SCALE"] ?? "1"

export const scale = Number(text)

if (!(scale > 0 && Number.isFinite(scale)))
  throw new Error(`TEST_SCALE must be a positive number, such as 1 for the sizes of CI, but is "${text}"`)

/**
 * A number of seeds, rounds or items. `least` is the smallest number with which the test still shows
 * something.
 */
export const scaled = (count: number, least = 1): number => Math.max(least, Math.round(count * scale))

/**
 * The cases of an exhaustive loop. Below scale 1: the first, the last, the boundaries, and an even share of
 * the others.
 */
export const sample = <A>(
  cases: ReadonlyArray<A>,
  isBoundary: (item: A) => boolean = () => false
): ReadonlyArray<A> => {
  const stride = Math.max(1, Math.round(1 / scale))
  return cases.filter((item, at) => at % stride === 0 || at === cases.length - 1 || isBoundary(item))
}

/**
 * Whether this run includes the files named `*.slow.test.ts`. Put `if (includesSlow)` before a heavy test
 * that shares its setup with quick ones.
 */
export const includesSlow = process.env["TEST_SHORT"] === undefined
