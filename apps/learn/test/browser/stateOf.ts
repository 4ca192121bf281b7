import type { JSHandle, Page } from "playwright-core"
import type * as state from "../../src/state.ts"

/**
 * Returns a handle to the module `src/state.ts` inside a loaded page. With its `evaluate`, a test reads the
 * page's signals and calls its functions. The page has already loaded `/learn.js`, so importing that again
 * gives the same module.
 *
 * The code for the browser is a string, because in a function Vitest would rewrite the `import`.
 */
export const stateOf = (page: Page): Promise<JSHandle<typeof state>> =>
  page.evaluateHandle(`import("/learn.js").then(({ state }) => state)`)
